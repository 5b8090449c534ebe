// The dialog that changes several jobs at once. It saves only a change whose plan it shows.
// @ts-nocheck
import { call } from "./api.js";
import { counted, debounced, entries, make, pairs } from "./dom.js";
import { errorLine, isConflict, planOf, planView, saidSaved } from "./plan.js";
import { told } from "./times.js";

/** Maximum number of time zones for which a new schedule is explained. */
const ZONES_MAX = 8;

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

/** The schedules of jobs in words, with the next run: a line for each time zone, since each job keeps its own. */
const explain = async (jobs) => {
  const groups = [...Map.groupBy(jobs, (job) => `${job.timezone ?? ""} ${job.schedule}`).values()].sort((a, b) => b.length - a.length);
  const lines = await Promise.all(groups.slice(0, ZONES_MAX).map(async ([{ name, schedule, timezone = "" }, ...others]) => {
    const { description, next: [first] } = await call("GET", `v1/schedule?${new URLSearchParams({ job: name, schedule, timezone })}`);
    return { description, first, count: others.length + 1 };
  }));
  const sum = (list) => list.reduce((total, it) => total + it.count, 0);
  const items = [...Map.groupBy(lines, (it) => it.description)].map(([description, alike]) => make("li", {},
    make("span", {}, `${counted(sum(alike), "job")}: `, make("strong", {}, description)),
    alike[0].first && make("span.quiet", {}, `next in your time: ${told(new Date(alike[0].first.due))}`)));
  const rest = jobs.length - sum(lines);
  return make("div.preview", {}, make("ol", {}, ...items, rest > 0 && make("li", {}, `${counted(rest, "job")} in other time zones`)));
};

const preview = debounced(async (isLatest) => {
  try {
    const [fields, saved] = [typed(), await call("POST", "editor/jobs", names)];
    const change = {
      jobs: saved.map(({ job }) => ({ ...job, ...fields })),
      revisions: Object.fromEntries(saved.map(({ job, revision }) => [job.name, revision])),
    };
    const plan = await planOf(change);
    const scheduled = change.jobs.filter((job) => !job.parents && !job.parent_job);
    const words = fields.schedule && !plan.errors.length && scheduled.length ? await explain(scheduled) : "";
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

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  save.disabled = true;
  try {
    const saved = await call("POST", "v1/apply", planned);
    dialog.close();
    saidSaved(`${counted(saved.changes.length, "job")} saved`, saved);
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
