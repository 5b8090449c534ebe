// The editor of a job. The form and the YAML text are two views of one definition.
// @ts-nocheck
import { call, jobPath } from "./api.js";
import { asked, make, said, worded } from "./dom.js";
import { fill, form, read, settings } from "./job-form.js";
import { once } from "./page.js";
import { isConflict, managedWarning, review } from "./plan.js";
import "./schedule.js";
import { testRun } from "./test-run.js";

const EMPTY = { nodes: 1, executor: "shell", executor_config: { shell: "true" } };
const shell = (command, timeout) => ({ executor_config: { shell: "true", command, timeout } });
const EXAMPLES = {
  "Nightly backup": { name: "nightly-backup", schedule: "30 3 * * *", retries: 2, concurrency: "forbid", ...shell("pg_dump -Fc -f /var/backups/shop-$(date +%F).dump shop", "1h") },
  "Call a URL": { name: "health-check", schedule: "*/5 * * * *", executor: "http", executor_config: { url: "https://example.com/health" } },
  "Check disks on all nodes": { name: "disk-check", schedule: "0 * * * *", nodes: "all", ...shell("df -P / | awk '{ print } $5 + 0 > 90 { exit 1 }'", "1m") },
  "Weekly container": { name: "weekly-report", schedule: "0 7 * * MON", executor: "docker", executor_config: { image: "alpine:3", command: "date" } },
  "Workflow with steps": {
    name: "nightly-export", schedule: "30 2 * * *", executor: "steps", executor_config: undefined, params: { regions: ["eu", "us"] },
    steps: [
      { name: "export", for_each: { param: "regions" }, ...shell("echo export ${run:item} for ${run:date}") },
      { name: "publish", parents: ["export"], ...shell("echo publish") },
    ],
  },
};

/** The words by which an error of the server names a field. */
const FIELDS = [
  ["timezone", /time ?zone/i], ["schedule", /schedule|cron/i], ["parents", /parent|after itself/i], ["retries", /retries/i],
  ["processors", /processor/i], ["metadata", /metadata|label/i], ["tags", /\btags?\b/i], ["name", /\bname\b/i],
];

const [fields, file, views] = ["fields", "file", "views"].map((id) => document.getElementById(id));
/** The field for YAML. It is large, so it is loaded when it is first shown. */
let editor;
/** The version on which the edit is based. Revision 0 means that the job does not exist. */
let saved = JSON.parse(form.dataset.saved || "null") ?? { job: EMPTY, revision: 0 };
let isEdited = false;

/** Warnings about the YAML text that was read last. */
let notes = [];
/** The YAML that was saved or shown last. A change in the form keeps its comments. */
let source = saved.source ?? "";

/** Returns an edited text with the byte order mark and the line ends of the saved one, which the field drops. */
const asSaved = (text) => {
  const mark = source.startsWith("\ufeff") ? "\ufeff" : "";
  return mark + (source.includes("\r\n") ? text.replaceAll("\n", "\r\n") : text);
};
const yamlOf = async (job, yaml = source) => (await call("POST", "editor/rewrite", { job, yaml })).yaml;

/** The definition in the view that is shown. */
const current = async () => {
  const { job, warnings = [] } = file.hidden ? { job: read() } : await call("POST", "editor/convert", editor.text, "application/yaml");
  notes = warnings;
  if (!file.hidden) source = asSaved(editor.text);
  return job;
};

/** Shows a definition. `text` is its YAML, if that is known. */
const show = async (job, isYaml = !file.hidden, text = undefined) => {
  if (isYaml) ({ editor } = await import("./draft.js"));
  if (isYaml) source = text ?? await yamlOf(job);
  if (isYaml) editor.text = source.replace(/^\ufeff/, ""); else fill(job);
  [fields.hidden, file.hidden] = [isYaml, !isYaml];
  for (const button of views.children) button.ariaPressed = (button.value === "yaml") === isYaml;
};

const fieldOf = ({ field, message }) => {
  if (!file.hidden) return undefined;
  const says = (name) => [`no "${name}"`, ` ${name} "`, `the ${name} `].some((text) => ` ${message}`.includes(text));
  const unquoted = message.replace(/".*?"/g, "");
  return field ?? [...settings()].find(([name]) => says(name))?.[1] ?? form.elements[FIELDS.find(([, words]) => words.test(unquoted))?.[0]];
};

const clearError = () => {
  document.getElementById("error")?.remove();
  form.querySelector("[aria-invalid]")?.removeAttribute("aria-invalid");
};

/** Does the work of a button, and shows its error beside the field that it is about. */
const attempt = (button, work) => once(button, async () => {
  clearError();
  try { await work(); } catch (error) {
    const [field, line] = [fieldOf(error), make("p.notice.error", { id: "error", role: "alert" }, worded(error.message))];
    if (field) {
      field.closest("details")?.setAttribute("open", "");
      field.closest("label").after(line);
      field.ariaInvalid = true;
      field.focus();
    } else { form.prepend(line); }
    line.scrollIntoView({ block: "center" });
  }
});

/** Bases the edit on the version that is saved now. @returns {Promise<object | undefined>} the job to save. */
const rebase = async (job) => {
  if (!form.dataset.saved) throw new Error(`A job with the name "${job.name}" exists already. Choose another name.`);
  const base = saved.source ?? await yamlOf(saved.job, "");
  const yaml = file.hidden ? await yamlOf(job, source || base) : source;
  const merged = await call("POST", "editor/merge", { name: job.name, base, yaml });
  if (!merged) {
    if (!(await asked("Somebody else has deleted this job.", "Create it again"))) return undefined;
    saved = { ...saved, revision: 0 };
    return job;
  }
  ({ saved } = merged);
  await show(job, true, merged.yaml);
  if (merged.has_conflict) throw new Error("Nothing was saved: somebody else has changed the same lines. Keep one version of each, and delete the markers.");
  const both = await current();
  notes.push("Somebody else has changed this job. Their changes are merged with yours.");
  return both;
};

const save = async (job) => {
  if (form.dataset.saved && job.name !== saved.job.name) throw new Error(`A job cannot be renamed: its name has to stay "${saved.job.name}".`);
  const { revision } = saved;
  const change = { jobs: [job], revisions: job.name ? { [job.name]: revision } : {} };
  if (source && job.name) change.sources = { [job.name]: file.hidden ? await yamlOf(job) : source };
  const isRewritten = change.sources && change.sources[job.name] !== saved.source;
  const warnings = notes.map((text) => make("p.notice", {}, text));
  try {
    if (!(await review(`Save ${job.name}?`, "Save", change, warnings, isRewritten))) return;
    await call("POST", "v1/apply", change);
    isEdited = false;
    location.href = new URL(jobPath(job.name), document.baseURI);
  } catch (error) {
    if (!isConflict(error.value)) throw error;
    const merged = await rebase(job);
    if (merged && saved.revision === revision) throw error;
    if (merged) await save(merged);
  }
};

form.addEventListener("submit", (event) => {
  event.preventDefault();
  attempt(form, async () => {
    const field = file.hidden && fields.querySelector(":is(input, textarea):not(#builder *):invalid");
    if (field) throw Object.assign(new Error(field.validationMessage), { field });
    await save(await current());
  });
});
form.addEventListener("input", ({ target }) => {
  if (target.closest("#what-if")) return;
  isEdited = true;
  if (target.ariaInvalid || !file.hidden) clearError();
});
addEventListener("beforeunload", (event) => { if (isEdited) event.preventDefault(); });
views.addEventListener("click", ({ target }) => {
  if (target.ariaPressed === "false") attempt(views, async () => {
    const job = await current();
    await show(job, target.value === "yaml");
    for (const text of notes) said(text);
  });
});
document.getElementById("try").addEventListener("click", ({ target }) => attempt(target, async () => testRun(await current())));
document.getElementById("examples")?.append(...Object.entries(EXAMPLES).map(([title, job]) => make("button", {
  onclick: ({ target }) => attempt(target, async () => {
    if (isEdited && !(await asked("Replace your input with this example?", "Replace"))) return;
    source = "";
    await show({ ...EMPTY, ...job }, !file.hidden || "steps" in job);
    isEdited = false;
  }),
}, title)));

if (saved.job.managed_by) form.before(make("p.notice", { id: "managed" }, managedWarning(saved.job.managed_by)));
show(saved.job);
// The form has no fields for steps, and shows no comments.
if (saved.job.steps || source) attempt(views, () => show(saved.job, true, saved.source ?? undefined));
