// The guided experiments. Each is a plan of the simulator, in which @0 is the leader at the last `mark`.
import { count, numbers } from "./format.js";
import { quorumOf } from "./health.js";

/** A network that is slow enough to watch, and one job that is due each second and runs long enough to be seen. */
const OPTIONS = {
  servers: 3,
  agents: 2,
  latency: "6000..12000us",
  clients: 1,
  rest: "500000..1000000us",
  reads: 100,
  run: "500000..1500000us",
  fails: 0,
};

/** The length of an experiment in seconds. Going back replays it from the start, so it is not endless. */
export const LENGTH = 600;

/** Returns the text of a plan. `steps` has the actions of each second. */
export const planOf = (options, steps = {}) => [
  "plan 1",
  ...Object.entries({ ...OPTIONS, ...options }).map(([name, value]) => `${name} ${value}`),
  // An object lists whole numbers before its other keys.
  ...Object.entries(steps).sort(([one], [other]) => one - other).flatMap(([at, all]) => all.map((action) => `t=${at} ${action}`)),
  `t=${LENGTH} end`,
].join("\n");

const crash = (target) => `crash ${target} keep=all`;
const upgrade = (target) => [`config ${target} level=newest`, `restart ${target}`];

export const EXPERIMENTS = [
  {
    id: "free",
    title: "Free play",
    summary: "A job is due each second. Select a node to kill it, wipe its disk or put its clock forward, or click a link to cut it. "
      + "Slow the time down to see an election vote by vote.",
    plan: planOf({ servers: 5 }),
  },
  {
    id: "leader-dies",
    title: "The leader dies",
    summary: "At 5 s the leader loses power, and within a second the other two elect a new one. "
      + "At 12 s it returns as a follower and fetches the entries that it missed.",
    plan: planOf({}, { 5: ["mark", crash("@0")], 12: ["restart @0"] }),
  },
  {
    id: "partition",
    title: "Leader in the minority",
    summary: "At 5 s the network splits and leaves the leader with one follower, so the other three elect their own. "
      + "The old leader cannot commit what it still wrote, and drops it when the network heals at 14 s.",
    panel: "logs-panel",
    plan: planOf({ servers: 5 }, { 5: ["mark", "partition @2,@3,@4 @0,@1", "burst @0 3"], 14: ["heal all"] }),
  },
  {
    id: "no-quorum",
    title: "The quorum is lost",
    summary: "By 8 s two of three servers are down, and the last one starts no job: it cannot tell that from a partition. "
      + "At 15 s one returns, and that is enough.",
    plan: planOf({}, { 5: ["mark", crash("@1")], 8: [crash("@2")], 15: ["restart @1"] }),
  },
  {
    id: "two-lost",
    title: "Two servers lost for good",
    summary: "At 5 s two of five servers die for good, and the other three carry on with none to spare. "
      + "New servers start at 12 s and 16 s, copy the log and take over the votes of the dead ones.",
    plan: planOf({ servers: 5, spares: 2 }, { 5: ["mark", crash("@0"), crash("@1")], 12: ["restart n8"], 16: ["restart n9"] }),
  },
  {
    id: "old-disk",
    title: "Back with an old disk",
    summary: "At 12 s a server starts from a disk image taken at 3 s, so it has forgotten entries and a vote. "
      + "The others notice and reject it, and it joins again as a new, empty server.",
    plan: planOf({}, { 3: ["mark", "image @1"], 5: ["lead @2"], 9: [crash("@1")], 12: ["set-back @1", "restart @1"] }),
  },
  {
    id: "clock",
    title: "A clock an hour fast",
    summary: "At 5 s the leader's clock jumps an hour ahead, which would make thousands of runs due. "
      + "It sees that the other clocks disagree and hands over, so no job starts early.",
    plan: planOf({}, { 5: ["mark", "clock @0 jump=3600000"], 16: ["clock @0 well"] }),
  },
  {
    id: "full-disk",
    title: "A full disk",
    summary: "At 5 s the leader's disk fills up, and it hands over at its next write. "
      + "When there is space again at 14 s, it catches up without a restart.",
    plan: planOf({}, { 5: ["mark", "disk @0 full"], 14: ["disk @0 well"] }),
  },
  {
    id: "upgrade",
    title: "A rolling upgrade",
    summary: "From 4 s on, the nodes restart with a new version one by one, and the leader hands over before it stops. "
      + "Jobs keep running, and the cluster turns new features on only after the last server.",
    plan: planOf({ level: 7 }, {
      4: ["stop n4"], 6: upgrade("n4"), 7: ["stop n5"], 9: upgrade("n5"),
      10: ["mark", "stop @1"], 12: upgrade("@1"), 14: ["stop @2"], 16: upgrade("@2"), 18: ["stop @0"], 20: upgrade("@0"),
    }),
  },
  {
    id: "four",
    title: "Four is no better than three",
    summary: "Four servers need three for a quorum, so they survive one loss (5 s) but not two (9 s), just like three. "
      + "And when the network splits them in halves (18 s), neither half can work.",
    plan: planOf({ servers: 4 }, {
      5: [crash("n1")], 9: [crash("n2")], 14: ["heal all"], 18: ["partition n1,n2 n3,n4"], 23: ["heal all"],
    }),
  },
  {
    id: "frozen",
    title: "A frozen leader",
    summary: "At 5 s the leader's process freezes, as on a machine that swaps, and another server takes over. "
      + "When it wakes at 12 s its lease is over, so it steps down without starting any job twice.",
    plan: planOf({}, { 5: ["mark", "pause @0"], 12: ["resume @0"] }),
  },
  {
    id: "agent-dies",
    title: "An agent dies during a job",
    summary: "At 6 s an agent loses power while it runs jobs, and the cluster takes a few seconds to notice. "
      + "Then all new runs go to the other agent, and those of the dead one are recorded as lost.",
    plan: planOf({ "lost-after": 3, run: "2500000..3500000us" }, { 6: [crash("n4")], 18: ["restart n4"] }),
  },
];

/** The agent starts a run of which the leader never hears, and loses power before its journal is on the disk. */
const FORGOTTEN_START = {
  4: ["pause n4"], 5.5: ["isolate n4 both"], 6: ["disk n4 full"], 6.5: ["resume n4"], 7: ["crash n4 keep=none"], 7.5: ["heal all"],
};

const challenge = (options) => ({
  isChallenge: true,
  plan: planOf({ agents: 1, ...options }),
  solution: planOf({ agents: 1, ...options }, FORGOTTEN_START),
});

export const CHALLENGES = [
  {
    id: "twice",
    title: "Make a job run twice",
    summary: "Use any buttons to get two processes started for one scheduled time of the job, which has no retries. "
      + "This is the real code, and we claim that you cannot.",
    solutionLabel: "Try what beats the bug",
    ...challenge({}),
  },
  {
    id: "twice-planted",
    title: "The same, with a bug",
    summary: "This agent starts a process before its journal has the start on the disk. Make a job run twice: "
      + "the leader must not hear of a start, and the agent must forget it.",
    solutionLabel: "Show a solution",
    ...challenge({ mutant: "launch-before-journal" }),
  },
];

/** Returns the experiment for a row of the quorum table: it loses one server more than the row allows. */
const trialOf = (servers) => {
  const tolerated = servers - quorumOf(servers);
  const crashes = numbers(tolerated + 1).map((lost) => [4 + 4 * lost, [crash(`@${lost}`)]]);
  const [stops, returns] = [4 + 4 * tolerated, 9 + 4 * tolerated];
  const losses = tolerated
    ? `A server dies every 4 s, the leader first: the cluster survives the loss of ${tolerated}, and stops at ${stops} s.`
    : "This cluster can lose no server, so it stops when the leader dies at 4 s.";
  return {
    id: `quorum-${servers}`,
    title: `${count(servers, "server")}, a quorum of ${quorumOf(servers)}`,
    summary: `${losses} At ${returns} s one server returns, and with it the quorum.`,
    plan: planOf({ servers }, { 3: ["mark"], ...Object.fromEntries(crashes), [returns]: ["restart @0"] }),
  };
};

export const TRIALS = numbers(7, 1).map(trialOf);

/** Describes a plan that is no experiment. */
export const REPLAY = {
  title: "Replay of a plan",
  summary: "This is the same run as in the simulator on the command line, watched by the same checkers. "
    + "Click the timeline to go to any moment, or add faults of your own.",
};
