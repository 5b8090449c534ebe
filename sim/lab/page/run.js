// One run of a plan, with everything that the views show of its past.
import { SECOND } from "./format.js";

/** The most events of each list, and the most messages, that are kept. */
const EVENTS_MAX = 200;
const MESSAGES_MAX = 1_500;

/** A verdict comes this long after the last step of the plan, and up to the second time later while runs wait. */
const [SETTLE, SETTLE_MAX] = [4 * SECOND, 20 * SECOND];

/** Marks of the plan, and events that repeat a change of roles. */
const NO_NEWS = /^mark$| is the leader \(|, lease over$/;

/** Returns whether an event is the routine of jobs. A lost execution is not. */
const isAboutJobs = ({ kind, text }) =>
  kind === "process" || /^(job |starting execution |execution (?!.* lost))/.test(text);

export class Run {
  now = 0;
  machines = [];
  /** Machine and term of the leader, or null. */
  leader = null;
  /** Changes of `leader`, each after its time. */
  leaders = [];
  /** Identities of the voters, as the leader or the most advanced server last knew them. */
  voters = [];
  /** The last entry that each server knew to be committed, by its identity. */
  committed = new Map();
  events = [];
  clusterEvents = [];
  messages = [];
  /** Time and fate of the runs of jobs, by both. */
  marks = new Map();
  /** The time of the next interim verdict, or null. */
  verdictAt = null;
  /** `now`, `score` and `outages` when the cluster had settled after the last step, or null. */
  interim = null;
  /** The result of the checkers, when the run is over. */
  verdict = null;
  #ask;
  #votersSince = -1;

  /** Starts a plan or a seed in the simulator that `ask` reaches. */
  static async open(ask, plan, traced = false) {
    const run = new Run();
    run.#ask = ask;
    run.#setPlan((await ask({ open: { plan, traced } })).plan);
    await run.advance(0, "skip");
    return run;
  }

  #setPlan(plan) {
    this.plan = plan;
    this.steps = [...plan.matchAll(/^t=(\S+) (.*)/gm)].map(([, at, action]) => ({ at: Math.round(at * SECOND), action }));
    this.end = this.steps.pop().at;
    [this.interim, this.verdictAt] = [null, this.steps.length ? this.steps.at(-1).at + SETTLE : null];
  }

  /** Adds actions to the plan, and carries them out. */
  async act(actions) {
    const { plan, at } = await this.#ask({ act: actions });
    this.#setPlan(plan);
    await this.advance(at, "play");
  }

  /** Continues towards the time `until`. A long way takes several calls. */
  async advance(until, pace) {
    const advance = { until: Math.round(Math.min(until, this.verdictAt ?? until)), pace };
    const { leaders, events, messages, marksAdded, marksRemoved, ...state } = await this.#ask({ advance });
    Object.assign(this, state);
    this.leaders.push(...leaders);
    this.leader = this.leaders.at(-1)?.[1] ?? null;
    this.messages = this.messages.concat(messages).slice(-MESSAGES_MAX);
    const news = events.filter(({ text }) => !NO_NEWS.test(text));
    this.events = this.events.concat(news).slice(-EVENTS_MAX);
    this.clusterEvents = this.clusterEvents.concat(news.filter((event) => !isAboutJobs(event))).slice(-EVENTS_MAX);
    for (const mark of marksRemoved) this.marks.delete(String(mark));
    for (const mark of marksAdded) this.marks.set(String(mark), mark);
    this.#noteServers();
    if (this.now === this.verdictAt) this.#judge();
  }

  #judge() {
    const { now, score, outages, steps } = this;
    if (score.waiting && now < steps.at(-1).at + SETTLE_MAX) this.verdictAt += SECOND;
    else [this.interim, this.verdictAt] = [{ now, score, outages }, null];
  }

  #noteServers() {
    for (const { raft, identity } of this.machines) {
      if (!raft?.voters.length) continue;
      this.committed.set(identity, raft.committed);
      if (raft.committed >= this.#votersSince) [this.voters, this.#votersSince] = [raft.voters, raft.committed];
    }
    const leading = this.machines[this.leader?.[0]]?.raft;
    if (leading) [this.voters, this.#votersSince] = [leading.voters, leading.committed];
  }

  /** Returns whether the link between two machines is cut, in one direction or both. */
  isCut(one, other) {
    return this.machines[one].cut.includes(other) || this.machines[other].cut.includes(one);
  }

  /** Returns the state of a machine in a word or two. */
  stateOf(host) {
    const { isUnused, isUp, isPaused, raft } = this.machines[host];
    if (!isUp) return isUnused ? "spare" : "down";
    if (isPaused) return "frozen";
    if (raft?.role === "leader" && this.leader?.[0] !== host) return "no lease";
    return raft?.role ?? "agent";
  }
}
