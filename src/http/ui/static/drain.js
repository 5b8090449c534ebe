// The dialog that drains a node, with the effect on its jobs.
// @ts-nocheck
import { call, jobPath } from "./api.js";
import { asked, counted, make, said } from "./dom.js";
import { refresh } from "./fresh.js";

/** Number of jobs that a list names. */
const NAMED_MAX = 20;

const ENDS = [["", "When resumed"], ["30m", "After 30 minutes"], ["2h", "After 2 hours"], ["8h", "After 8 hours"], ["24h", "After 24 hours"]];

/** Links to the first of these jobs. `total` is the number of all. */
const links = (names, total) => [
  ...names.slice(0, NAMED_MAX).flatMap((name, at) => [at ? ", " : " ", make("a", { href: jobPath(name) }, name)]),
  total > NAMED_MAX && ` and ${total - NAMED_MAX} more`,
];

/** Shows what a drain of the node would do, and drains it if the user confirms. */
export const drain = async (name) => {
  const path = `v1/members/${encodeURIComponent(name)}/drain`;
  const { stranded, stranded_total: jobs, executions, executions_total: runs } = await call("POST", `${path}?dry_run`);
  const end = make("select", {}, ...ENDS.map(([value, text]) => new Option(text, value)));
  const reason = make("input", { maxLength: 200 });
  const details = make("div.fields.answering", {},
    jobs ? make("p.text", {}, make("strong", {}, `${counted(jobs, "job")} would have no node left:`), ...links(stranded, jobs))
      : make("p", {}, "No job depends on this node alone."),
    runs ? make("p.text", {}, `${counted(runs, "execution")} would go on there:`, ...links(executions.map((it) => it.job_name), runs))
      : make("p", {}, "It has no executions."),
    make("label", {}, "End", end), make("label", {}, "Reason (optional)", reason));
  if (!(await asked(`Drain ${name}? It gets no new runs.`, "Drain", "Cancel", details))) return;
  await call("POST", `${path}?${new URLSearchParams({ for: end.value, reason: reason.value })}`);
  said(`${name} is drained`);
  refresh();
};
