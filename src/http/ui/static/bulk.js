// The dialog that changes several jobs at once. It saves only a change whose plan it shows.
import { call } from "./api.js";
import { counted, debounced, entries, make, pairs, said } from "./dom.js";
import { refresh } from "./fresh.js";
import { once } from "./page.js";
import { errorLine, isConflict, planOf, planView } from "./plan.js";
import { told } from "./times.js";

const dialog = document.getElementById("bulk");
const form = dialog.querySelector("form");
const place = form.querySelector(".plan");
const save = form.querySelector(".strong");
let names = [];
/** The change whose plan is shown. */
let planned;
/** Whether the last attempt to save met a change by somebody else. */
let wasChanged = false;

const typed = () => Object.fromEntries([...new FormData(form)].filter(([, text]) => text.trim())
  .map(([key, text]) => [key, key === "tags" ? pairs(entries(text)) : text.trim()]));

/** The new schedule of a job in words, with its next runs. */
const explain = async ({ name, schedule, timezone = "" }) => {
  const { description, next } = await call("GET", `v1/schedule?${new URLSearchParams({ job: name, schedule, timezone })}`);
  const times = next.slice(0, 3).map(({ due }) => told(new Date(due))).join("; ");
  return make("p.preview", {}, make("strong", {}, description), make("span.sub", {}, `Next runs of ${name}: ${times || "none"}`));
};

const preview = debounced(async (isLatest) => {
  try {
    const [fields, saved] = [typed(), await call("POST", "editor/jobs", names)];
    const change = {
      jobs: saved.map(({ job }) => ({ ...job, ...fields })),
      revisions: Object.fromEntries(saved.map(({ job, revision }) => [job.name, revision])),
    };
    const plan = await planOf(change);
    const scheduled = fields.schedule && !plan.errors.length && change.jobs.find((job) => !job.parents);
    const words = scheduled ? await explain(scheduled) : "";
    if (!isLatest()) return;
    place.replaceChildren(words, ...planView(plan));
    if (wasChanged) place.prepend(errorLine("Nothing was saved: somebody else has changed one of these jobs. This is the new plan."));
    planned = change;
    save.disabled = plan.errors.length > 0 || plan.changes.length === 0;
  } catch (error) { if (isLatest()) place.replaceChildren(errorLine(error.message)); }
});
form.addEventListener("input", () => {
  [save.disabled, wasChanged] = [true, false];
  preview();
});

const undoButton = (change) => make("button", {
  onclick: ({ target }) => once(target, async () => {
    await call("POST", "v1/apply", { undo: { change } });
    said("Change undone");
    refresh();
  }),
}, "Undo");

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  save.disabled = true;
  try {
    const { changes, change } = await call("POST", "v1/apply", planned);
    dialog.close();
    said(`${counted(changes.length, "job")} saved`, change ? undoButton(change) : undefined);
    refresh();
  } catch (error) {
    place.prepend(errorLine(error.message));
    wasChanged = isConflict(error.value);
    if (wasChanged) preview(); else save.disabled = false;
  }
});

/** Opens the dialog for these jobs. */
export const edit = async (chosen) => {
  const saved = await call("POST", "editor/jobs", chosen);
  [names, save.disabled] = [chosen, true];
  form.reset();
  for (const field of form.querySelectorAll("input")) {
    const text = (value = "") => (value instanceof Object ? Object.entries(value).map((it) => it.join("=")).join(", ") : value);
    const values = [...new Set(saved.map(({ job }) => text(job[field.name])))];
    field.placeholder = values.length === 1 ? values[0] : `${values.length} different values`;
  }
  place.replaceChildren();
  form.querySelector("h2").textContent = `Edit ${counted(saved.length, "job")}`;
  dialog.showModal();
};
