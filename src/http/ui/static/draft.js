// The YAML view of the editor. The server checks the text while it is typed, and draws the graph of
// its steps with what would follow if some of them failed.
import { call } from "./api.js";
import { complete } from "./completion.js";
import { debounced, make, messageOf, worded } from "./dom.js";
import { around, byId, one } from "./elements.js";
import { markMatches, sizeGraph } from "./graph.js";
import { morph } from "./morph.js";
import { YamlEditor } from "./yaml-editor.js";

/** @import { Remark } from "./yaml-editor.js" */
/** @typedef {{ html: string, assumed: Record<string, string> }} Preview */

const [host, remarkList, whatIf, walk, assumed] = ["yaml", "remarks", "what-if", "walk", "assumed"].map(byId);

/** The steps that the user lets fail. @type {Set<string>} */
const failing = new Set();
/** @type {import("./completion.js").Schema | undefined} */
let schema;

export const editor = new YamlEditor(host, {
  label: "YAML (all settings)",
  complete: async (context) => {
    schema ??= await call("GET", "editor/schema").catch(() => undefined);
    return complete(schema ?? {}, context);
  },
  onChange: (isTyped) => {
    // Undo and completion cause no such event by themselves.
    if (isTyped) host.dispatchEvent(new Event("input", { bubbles: true }));
    check();
  },
});

/** @param {Remark[]} remarks */
const showRemarks = (remarks) => {
  editor.mark(remarks);
  remarkList.replaceChildren(...remarks.map(({ severity, line, text }) => make(`p.notice.${severity}`, {},
    line && make("button.plain", { type: "button", onclick: () => editor.goTo(line) }, `Line ${line}`), line && ": ", text)));
};

/** @param {Preview} preview */
const showPreview = (preview) => {
  // The server has escaped the texts in it.
  morph(walk, make("div", { id: walk.id, innerHTML: preview.html }));
  const fields = Object.entries(preview.assumed).map(([name, placeholder]) =>
    make("label.text", { id: `assumed-${name}` }, name, make("input.mono", { placeholder, ariaLabel: name })));
  morph(one("div", HTMLElement, assumed), make("div.fields.pair", {}, ...fields));
  assumed.hidden = !fields.length;
  sizeGraph();
  markMatches();
};

const check = debounced(async (isLatest) => {
  const values = Object.fromEntries([...assumed.querySelectorAll("input")].filter((it) => it.value).map((it) => [it.ariaLabel, it.value]));
  /** @type {{ remarks: Remark[], preview?: Preview }} */
  const { remarks, preview } = await call("POST", "editor/check", { yaml: editor.text, scenario: { failing: [...failing], values } })
    .catch((error) => ({ remarks: [{ severity: "error", text: `Not checked: ${error.value ? messageOf(error) : "the server does not answer, or you are signed out."}` }] }));
  if (!isLatest()) return;
  showRemarks(remarks.map((it) => ({ ...it, text: worded(it.text) })));
  // While the text has an error, its last graph stays, faded.
  const hasError = remarks.some((it) => it.severity === "error");
  whatIf.inert = hasError;
  if (!hasError) whatIf.hidden = !preview;
  if (preview) showPreview(preview);
});

walk.addEventListener("click", (event) => {
  const step = around(event, ".graph a")?.dataset.key;
  if (!step) return;
  if (!failing.delete(step)) failing.add(step);
  check();
});
assumed.addEventListener("input", check);
// Enter would save the job.
assumed.addEventListener("keydown", (event) => { if (event.key === "Enter") event.preventDefault(); });
