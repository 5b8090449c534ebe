// The state of the lab in the fragment of its address. `lab_link` of cronclave-sim writes the same format.
import { CHALLENGES, EXPERIMENTS, REPLAY, TRIALS } from "./experiments.js";
import { SECOND } from "./format.js";

/** The simulator's limit for times in a plan, in seconds. */
const TIME_MAX = 1_000_000;

/** Returns `experiment`, `plan` if it is not that of the experiment, and `at` if the run is paused there. */
export const readAddress = (fragment) => {
  const fields = new URLSearchParams(fragment.slice(1));
  const [id, time] = [fields.get("experiment"), fields.get("t")];
  const plan = fields.get("plan")?.replaceAll(";", "\n") ?? fields.get("seed");
  const unnamed = plan === null ? EXPERIMENTS[0] : REPLAY;
  const experiment = id ? [...EXPERIMENTS, ...CHALLENGES, ...TRIALS].find((known) => known.id === id) : unnamed;
  if (!experiment) throw new Error(`there is no experiment "${id}"`);
  if (time && !(time >= 0 && time < TIME_MAX)) throw new Error(`t=${time} is not a time in seconds below ${TIME_MAX}`);
  return { experiment, plan, at: time ? Math.round(time * SECOND) : null };
};

/** The reverse of `readAddress`. Plans as the simulator prints them have no character that needs an escape. */
export const writeAddress = ({ experiment, plan, at = null }) => `#${[
  experiment.id && `experiment=${experiment.id}`,
  plan && `plan=${plan.replaceAll(" ", "+").replaceAll("\n", ";")}`,
  at !== null && `t=${at / SECOND}`,
].filter(Boolean).join("&")}`;
