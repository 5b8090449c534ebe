// Says what a cluster can still do, and why.
import { list, numbers } from "./format.js";

export const quorumOf = (servers) => Math.floor(servers / 2) + 1;

const nameOf = (identity) => identity.split("#")[0];

/** Returns why a voter is of no use to the server `hub`, in the singular and the plural, or nothing. */
const obstacle = (run, voter, hub) => {
  const host = run.machines.findIndex(({ identity }) => identity === voter);
  if (host < 0) return ["has lost its data", "have lost their data"];
  const { isUp, isPaused, disk, raft } = run.machines[host];
  if (!isUp) return ["is down", "are down"];
  if (isPaused) return ["is frozen", "are frozen"];
  if (run.isCut(host, hub)) return ["is cut off", "are cut off"];
  if (disk === "full" || disk === "hangs") return ["cannot write to its disk", "cannot write to their disks"];
  if (raft.isInDoubt) return ["has a damaged log", "have damaged logs"];
};

/** Returns the leader, or else the voter that reaches the most others. */
const hubOf = (run) => {
  if (run.leader) return run.leader[0];
  const reach = numbers(run.machines.length).map((hub) => {
    const reached = run.voters.filter((voter) => !obstacle(run, voter, hub));
    return reached.includes(run.machines[hub].identity) ? reached.length : 0;
  });
  return reach.indexOf(Math.max(...reach));
};

/** Returns one sentence for each obstacle that the `missing` voters have. */
const explain = (run, missing, hub) => {
  const obstacles = missing.map((voter) => obstacle(run, voter, hub));
  return [...new Map(obstacles)].map(([singular, plural]) => {
    const names = missing.filter((_, at) => obstacles[at][0] === singular).map(nameOf).sort();
    return `${list.format(names)} ${names.length > 1 ? plural : singular}. `;
  }).join("");
};

/** Describes a cluster that has a quorum. */
const service = (run, hub) => {
  if (!run.leader) return { mood: "warn", text: "Writes and new runs wait until a leader is elected." };
  const leads = `${run.machines[hub].name} leads term ${run.leader[1]}`;
  if (obstacle(run, run.machines[hub].identity, hub)) return { mood: "warn", text: `${leads}, and has to hand over.` };
  const agents = numbers(run.machines.length).filter((host) => !run.machines[host].isServer);
  if (agents.length && !agents.some((host) => run.stateOf(host) === "agent" && !run.isCut(host, hub))) {
    return { mood: "warn", text: `${leads} and accepts writes, but reaches no agent that could run jobs.` };
  }
  const change = run.machines[hub].raft.isJoint ? " The voters are changing." : "";
  return { text: `${leads}: it accepts writes and starts jobs.${change}` };
};

/** Returns whether less than a quorum of the voters still have their data. */
export const isLostForGood = ({ voters, machines }) =>
  voters.length > 0 && machines.filter(({ identity }) => voters.includes(identity)).length < quorumOf(voters.length);

/** Returns `mood` (good, warn or bad), `headline` and `reason`. */
export const health = (run) => {
  const { voters } = run;
  if (!voters.length) {
    return { mood: "warn", headline: "No cluster yet.", reason: "All servers have to find each other to found it." };
  }
  const [hub, quorum] = [hubOf(run), quorumOf(voters.length)];
  const missing = voters.filter((voter) => obstacle(run, voter, hub));
  const causes = explain(run, missing, hub);
  const answering = voters.length - missing.length;
  const answer = `${answering} of ${voters.length} ${answering === 1 ? "answers" : "answer"}`;
  if (answering < quorum) {
    const outlook = isLostForGood(run)
      ? "The quorum cannot return by itself: an operator would have to recover the cluster."
      : "Nothing is written and no new run starts. Running jobs continue.";
    return { mood: "bad", headline: `${answer}: no quorum. It needs ${quorum}.`, reason: causes + outlook };
  }
  const spare = answering - quorum;
  const { mood = spare ? "good" : "warn", text } = service(run, hub);
  return { mood, headline: `${answer}: a quorum. Can lose ${spare || "no"} more.`, reason: causes + text };
};
