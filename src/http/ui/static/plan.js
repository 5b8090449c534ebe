// Shows what a change will do before it is saved: its differences, and its effect on runs.
// @ts-nocheck
import { call } from "./api.js";
import { asked, counted, make, said, table, worded } from "./dom.js";
import { refresh } from "./fresh.js";
import { localizeText, told } from "./times.js";

/** Maximum number of entries in each list of a plan. */
const SHOWN_MAX = 50;
/** Number of changed runs that are shown for a job. */
const RUNS = 3;

const isObject = (value) => value instanceof Object && !Array.isArray(value);

/** A value of a definition as text. */
export const textOf = (value) => {
  if (Array.isArray(value)) return value.map(textOf).join(", ");
  return isObject(value) ? JSON.stringify(value) : String(value ?? "");
};

/** The values in which two definitions differ, each with the keys that lead to it. */
const differences = (before, after, path = []) => {
  const keys = isObject(before ?? {}) && isObject(after ?? {}) ? Object.keys({ ...before, ...after }) : [];
  if (keys.length) return keys.flatMap((key) => differences(before?.[key], after?.[key], [...path, key]));
  return JSON.stringify(before ?? null) === JSON.stringify(after ?? null) ? [] : [{ path, before, after }];
};

const oldAndNew = (before, after) => [before && make("del", {}, before), " ", after && make("ins", {}, after)];

/** A definition with its steps by name, so that a change of one step does not show all of them. */
const byStep = (job) => (Array.isArray(job?.steps) ? { ...job, steps: Object.fromEntries(job.steps.map((it) => [it.name, it])) } : job);

const changed = ({ before, after, comments }) => make("div.mono", {}, ...differences(byStep(before), byStep(after))
  .filter(({ path }) => path.join() !== "name")
  .map((it) => make("div", {}, make("span.quiet", {}, `${it.path.join(".")} `), ...oldAndNew(textOf(it.before), textOf(it.after)))),
  ...(comments?.removed ?? []).map((text) => make("div", {}, ...oldAndNew(text))),
  ...(comments?.added ?? []).map((text) => make("div", {}, ...oldAndNew(undefined, text))));

const moved = (job) => {
  const time = (iso) => iso && told(new Date(iso));
  const first = job.first.slice(0, RUNS);
  const more = job.appear + job.vanish + job.move - first.length;
  return make("div", {}, ...first.map(({ from, to }) => make("div", {}, ...oldAndNew(time(from), time(to)))),
    more > 0 && make("span.sub", {}, `and ${job.estimated ? "about " : ""}${counted(more, "more run")}`));
};

export const errorLine = (text) => make("p.notice.error", { role: "alert" }, worded(text));

/** The warning for a change by hand of something that a repository or an import owns. */
export const managedWarning = (owner) => `Managed by ${owner}. The next apply from there undoes changes that are made only here.`;

/** The elements that show a plan. Changes of the kind `known` are not listed. */
export const planView = ({ errors, warnings, changes, runs, collisions, placements }, known = undefined) => {
  const named = ({ name, text }) => (name ? `${name}: ${text}` : text);
  // A wrong value in a bulk edit gives the same error for each job.
  const alike = (list) => [...Map.groupBy(list, (it) => it.text)].slice(0, SHOWN_MAX)
    .map(([text, all]) => (all.length > 1 ? `${all[0].name} and ${all.length - 1} more: ${text}` : named(all[0])));
  if (errors.length) return alike(errors).map(errorLine);
  if (!changes.length) return [make("p.quiet", {}, "Nothing changes.")];
  const managed = changes.filter((it) => it.before?.managed_by).map(({ name, before }) => ({ name, text: managedWarning(before.managed_by) }));
  const effects = new Map(runs.jobs.map((job) => [job.job, job]));
  const edits = changes.filter(({ kind }) => kind !== known);
  const rows = edits.map((change) => {
    const effect = change.kind === "job" && effects.get(change.name);
    if (effect) effects.delete(change.name);
    const name = change.kind === "job" ? change.name : `${change.kind} ${change.name}`;
    return [change.action === "change" ? name : `${change.action} ${name}`, changed(change), effect && moved(effect)];
  });
  rows.push(...[...effects.values()].map((job) => [job.job, "", moved(job)]));
  const columns = (row) => row.filter((_, at) => [true, edits.length, runs.jobs.length][at]);
  const hidden = Math.max(rows.length, runs.job_count) - SHOWN_MAX;
  const tile = (title, count) => make("div", {}, make("dt", {}, title), make("dd", {}, make("b", {}, count.toLocaleString("en"))));
  return [
    runs.job_count > 0 && make("dl.tiles", {}, tile("Runs added", runs.appear), tile("Runs removed", runs.vanish), tile("Runs moved", runs.move)),
    make("p.quiet.small", {}, runs.job_count ? `Affects ${counted(runs.job_count, "job")}` : "No scheduled run changes",
      " in the next 30 days.", !runs.complete && " There are too many runs to compare all of them."),
    ...[...alike([...managed, ...warnings]), ...collisions.slice(0, SHOWN_MAX).map((it) => it.text)].map((text) => make("p.notice", {}, localizeText(text))),
    ...alike((placements?.jobs ?? []).map(({ job, text }) => ({ name: job, text }))).map((text) => make("p.quiet.small", {}, text)),
    rows.length > 0 && make("div.changes", { tabIndex: 0, role: "region", ariaLabel: "Changes" },
      table(columns(["Name", "Change", "Next runs, in your time"]), rows.slice(0, SHOWN_MAX).map(columns))),
    hidden > 0 && make("p.quiet", {}, `And ${hidden.toLocaleString("en")} more.`),
  ].filter(Boolean);
};

export const planOf = (change) => call("POST", "v1/plan", change);

/**
 * Shows the plan of a change, and asks for it. A change that would be rejected is an error. `notes` are elements with further
 * warnings. `isRewritten` says that the change has another YAML text.
 */
export const review = async (question, action, change, notes = [], isRewritten = false) => {
  const plan = await planOf(change);
  if (plan.errors.length) throw Object.assign(new Error(plan.errors[0].text), { value: plan });
  const isLost = isRewritten && !plan.stores_sources;
  const lost = isLost && make("p.notice", {}, "Comments and layout are stored only for the role editor, and once all servers run version 0.7.");
  const view = isRewritten && !isLost && !plan.changes.length ? [make("p.quiet", {}, "Only comments or layout change.")] : planView(plan);
  return asked(question, action, "Cancel", make("div.plan", {}, lost, ...notes, ...view));
};

/** Shows the plan of a change, and saves that very plan if the user agrees. @returns {Promise<object | undefined>} the answer. */
export const reviewAndApply = async (question, action, change) => {
  const plan = await planOf(change);
  const [first] = plan.errors;
  if (first) throw new Error(localizeText(`Nothing was changed. ${first.name && `${first.name}: `}${first.text}`));
  if (!plan.changes.length) throw new Error("Nothing changes: the cluster already has these values.");
  if (!(await asked(question, action, "Cancel", make("div.plan", {}, ...planView(plan))))) return undefined;
  return call("POST", "v1/apply", { ...change, expect: plan.digest });
};

/** Reports a saved change. The message and its Undo stay until they are closed, or the next change is saved. */
export const saidSaved = (text, { change }) => {
  document.getElementById("saved")?.remove();
  refresh();
  if (!change) { said(text); return; }
  const [undoing, close] = [make("button", {}, "Undo"), make("button", { ariaLabel: "Close message", onclick: () => line.remove() }, "\u00d7")];
  const line = make("div", { id: "saved" }, make("span", {}, text), undoing, close);
  undoing.dataset.undo = change;
  document.getElementById("toast").append(line);
};

/** Takes back the change with this id, after a look at its plan. */
export const undo = async (change) => {
  if (!(await reviewAndApply("Undo this change?", "Undo", { undo: { change } }))) return;
  saidSaved("Change undone", {});
};

/** Whether a plan or an error says that somebody else has changed a job. */
export const isConflict = (answer) => answer?.errors?.some(({ code }) => code === "changed");
