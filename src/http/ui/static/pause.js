// The dialog that pauses all jobs, those with a label, or chosen ones.
import { call, each } from "./api.js";
import { counted, debounced, said } from "./dom.js";
import { refresh } from "./fresh.js";
import { errorLine, planOf, planView } from "./plan.js";

const dialog = document.getElementById("pause");
const form = dialog.querySelector("form");
const place = form.querySelector(".plan");
const { minutes, until, reason, label } = form.elements;
/** The names of the jobs to pause; none for a label or for all. */
let jobs = [];

/** The end of the pause in UTC, if it has one. */
const end = () => {
  if (!minutes.value) return undefined;
  const at = new Date(minutes.value === "until" ? until.value : Date.now() + minutes.value * 60_000);
  if (!(at > Date.now())) throw new Error("Choose an end in the future.");
  return at.toISOString();
};

/** The scope without chosen jobs. Maintenance often includes changes to jobs, so these stay allowed. */
const scope = () => (label.value.trim() ? { label: label.value.trim() } : { edits: true });

const preview = debounced(async (isLatest) => {
  try {
    const scopes = jobs.length ? jobs.map((job) => ({ job })) : [{ ...scope(), cluster: scope().edits }];
    const plan = await planOf({ pauses: scopes.map((it) => ({ ...it, until: end() })) });
    if (isLatest()) place.replaceChildren(...planView(plan));
  } catch (error) { if (isLatest()) place.replaceChildren(errorLine(error.message)); }
});

const update = () => {
  const chosen = jobs.length > 1 ? counted(jobs.length, "job") : jobs[0];
  form.querySelector("h2").textContent = `Pause ${chosen ?? (scope().label ? `jobs with the label ${scope().label}` : "all jobs")}`;
  until.parentElement.hidden = minutes.value !== "until";
  label.parentElement.hidden = jobs.length > 0;
  preview();
};
form.addEventListener("input", ({ target }) => { if (target !== reason) update(); });

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  try {
    // A duration counts by the clock of the cluster.
    const lasts = minutes.value === "until" ? { until: end() } : { for: minutes.value && `${minutes.value}m` };
    const send = (of) => call("POST", `v1/pause?${new URLSearchParams({ ...of, ...lasts, reason: reason.value.trim() })}`);
    if (!jobs.length) await send(scope());
    const failed = await each(jobs, (job) => send({ job }));
    if (failed.length) throw new Error(failed.join("; "));
    dialog.close();
    said("Paused");
  } catch (error) { place.replaceChildren(errorLine(error.message)); }
  refresh();
});

/** Opens the dialog for these jobs, or for all if there are none. */
export const pause = (names) => {
  jobs = names;
  form.reset();
  place.textContent = "Calculating the effect on runs.";
  update();
  dialog.showModal();
};
