// The dialog that pauses all jobs, those with a label, or chosen ones.
// @ts-nocheck
import { call } from "./api.js";
import { asked, counted, debounced, said } from "./dom.js";
import { refresh } from "./fresh.js";
import { matchesOf, matchesView } from "./matches.js";
import { errorLine, planOf, planView, saidSaved } from "./plan.js";

const dialog = document.getElementById("pause");
const form = dialog.querySelector("form");
const place = form.querySelector(".plan");
const { minutes, until, reason, label } = form.elements;
/** The names of the jobs to pause; none for a label or for all. */
let jobs = [];

/** The end of the pause in UTC, if it has one. A duration counts from `now`. */
const end = (now = Date.now()) => {
  if (!minutes.value) return undefined;
  const at = new Date(minutes.value === "until" ? until.value : now + minutes.value * 60_000);
  if (!(at > now)) throw new Error("Choose an end in the future.");
  return at.toISOString();
};

/** The scope without chosen jobs. Maintenance often includes changes to jobs, so these stay allowed. */
const scope = () => (label.value.trim() ? { label: label.value.trim() } : { edits: true });

const preview = debounced(async (isLatest) => {
  try {
    const scopes = jobs.length ? jobs.map((job) => ({ job })) : [{ ...scope(), cluster: scope().edits }];
    const matches = scope().label && await matchesOf({ labels: [scope().label] });
    const plan = matches?.matching_jobs !== 0 && await planOf({ pauses: scopes.map((it) => ({ ...it, until: end() })) });
    if (isLatest()) place.replaceChildren(matches ? matchesView(matches, [label]) : "", ...(plan ? planView(plan, "pause") : []));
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

/** Pauses the chosen jobs as one change. */
const pauseJobs = async () => {
  // A duration counts by the clock of the cluster.
  const now = Date.parse((await fetch("health", { method: "HEAD" })).headers.get("date")) || Date.now();
  const saved = await call("POST", "v1/apply", { pauses: jobs.map((job) => ({ job, until: end(now), reason: reason.value.trim() })) });
  saidSaved(`Paused ${counted(jobs.length, "job")}`, saved);
  return true;
};

/** Pauses one job, a label or all jobs. @returns {Promise<boolean>} false if the user goes back. */
const pauseScope = async () => {
  const of = jobs.length ? { job: jobs[0] } : scope();
  const isEmpty = of.label && (await matchesOf({ labels: [of.label] }))?.matching_jobs === 0;
  if (isEmpty && !(await asked(`No job has the label ${of.label}. This pauses only jobs that get it later.`, "Pause anyway", "Go back"))) return false;
  const lasts = minutes.value === "until" ? { until: end() } : { for: minutes.value && `${minutes.value}m` };
  const { matching_jobs: count } = await call("POST", `v1/pause?${new URLSearchParams({ ...of, ...lasts, reason: reason.value.trim() })}`);
  said(count === undefined ? "Paused" : `Paused ${counted(count, "job")}`);
  return true;
};

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  try {
    if (await (jobs.length > 1 ? pauseJobs() : pauseScope())) dialog.close();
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
