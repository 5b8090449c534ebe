// The score of a run, and its verdict in a sentence. sim/engine/src/live_run/score.rs defines what is counted.
import { count, duration, list, seconds } from "./format.js";
import { isLostForGood } from "./health.js";

/** Sign and colour of each fate of a run, in the score and on the timeline. Later ones are drawn on top. */
export const FATES = {
  ran: ["|", "#8fc0f2"],
  skipped: ["–", "#a3b3ae"],
  waiting: ["○", "#eef0ec"],
  early: ["◇", "#d5a8ff"],
  late: ["◆", "#f6c667"],
  missed: ["∅", "#ff9183"],
  lost: ["✕", "#ff9183"],
  twice: ["‖", "#ff9183"],
};

/** Returns the parts of the score. Each has a `name`, and a `number` before it or a `time` after it. */
export const scoreOf = ({ score, outages }) => [
  ...["due", "ran", "twice"].map((name) => ({ name, number: score[name] })),
  ...["late", "early", "lost", "waiting", "missed", "skipped", "retried"]
    .filter((name) => score[name]).map((name) => ({ name, number: score[name] })),
  ...[["failover", outages.failover], ["no quorum", outages.noQuorum]]
    .filter(([, time]) => time).map(([name, time]) => ({ name, time: duration(time) })),
];

const clause = (number, singular, plural) => number > 0 && `${number} ${number === 1 ? singular : plural}`;

/** Says what became of all runs. */
const summary = ({ score, outages }) => {
  const { due, ran, late, early, retried } = score;
  const remarks = [
    late && `${late} late, by up to ${duration(score.longestDelay)}`,
    early && `${early} early, by wrong clocks`,
    retried && `${retried} with a retry`,
  ].filter(Boolean);
  const how = remarks.length ? ` (${remarks.join("; ")})` : ran ? " on time" : "";
  const fates = list.format([
    `${ran === due && ran > 1 ? "all" : ran} ran${how}`,
    clause(score.lost, "was lost with its node", "were lost with their node"),
    clause(score.waiting, "still waits", "still wait"),
    clause(score.missed, "was missed", "were missed"),
    clause(score.skipped, "was skipped", "were skipped"),
    "none ran twice",
  ].filter(Boolean));
  const pause = outages.noQuorum
    ? `; there was no quorum for ${duration(outages.noQuorum)}`
    : outages.failover ? `; the failover took ${duration(outages.failover)}` : "";
  return due ? `Of ${count(due, "run")} due, ${fates}${pause}.` : `No run was due${pause}.`;
};

/** Steps that give a node an old or damaged disk. No button has them. */
const OLD_DISK = /^(set-back|attach|copy|rot) /;

const repetition = ({ score: { repeat }, machines, steps, plan }) => {
  const starts = repeat.starts.map(([host, at]) => `on ${machines[host].name} at ${seconds(at)} s`);
  const planted = plan.match(/^mutant (\S+)/m)?.[1];
  const disk = steps.some(({ action }) => OLD_DISK.test(action));
  return {
    mood: "bad",
    text: `The run of ${repeat.job} that was due at ${duration(repeat.due)} started twice: ${list.format(starts)}.`,
    note: planted ? `The bug ${planted} is planted in this run.`
      : disk ? "This plan puts an old or damaged disk back, which can erase the record of the first start."
      : "No bug is planted in this run, so you have found a real one. The link of this page repeats it.",
  };
};

/** Returns the verdict as `title`, `mood` (good, warn or bad), `text` and `note`, or nothing if it is too early. */
export const verdictOf = (run) => {
  const { verdict, interim, score } = run;
  const ending = verdict && `The run has ended with the hash ${verdict.hash}.`;
  if (score.twice) {
    const { note, ...rest } = repetition(run);
    return { ...rest, title: "A job ran twice", note: [note, ending].filter(Boolean).join(" ") };
  }
  if (verdict?.violations.length) {
    const lines = verdict.violations.map(([checker, text]) => `The checker "${checker}" has found a violation: ${text}`);
    if (isLostForGood(run)) lines.unshift("More disks were lost than this cluster tolerates, so its guarantees no longer hold.");
    return { title: `Violation at ${duration(run.now)}`, mood: "bad", text: lines.join("\n"), note: ending };
  }
  const judged = verdict ? run : interim;
  if (!judged) return;
  const { due, ran, skipped, early } = judged.score;
  return {
    title: `Verdict at ${duration(judged.now)}`,
    mood: ran + skipped === due && !early ? "good" : "warn",
    text: summary(judged),
    note: verdict ? `No violation in ${count(verdict.comparisons, "comparison")}. ${ending}` : "",
  };
};
