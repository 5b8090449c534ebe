// One run of a plan, with everything that the views show of its past.
import { SECOND } from "./format.js";

/** The most events of each list, and the most messages, that are kept. */
const EVENTS_MAX = 200;
const MESSAGES_MAX = 1_500;

/** Starts of processes share a mark on the timeline if they are this close. */
const START_GAP = SECOND / 20;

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
  startTimes = [];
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
    this.steps = [...plan.matchAll(/^t=(\S+) (.*)/gm)].map(([, at, action]) => ({ at: at * SECOND, action }));
    this.end = this.steps.pop().at;
  }

  /** Adds actions to the plan, and carries them out. */
  async act(actions) {
    const { plan, at } = await this.#ask({ act: actions });
    this.#setPlan(plan);
    await this.advance(at, "play");
  }

  /** Continues towards the time `until`. A long way takes several calls. */
  async advance(until, pace) {
    const { leaders, events, messages, ...state } = await this.#ask({ advance: { until: Math.round(until), pace } });
    Object.assign(this, state);
    this.leaders.push(...leaders);
    this.leader = this.leaders.at(-1)?.[1] ?? null;
    this.messages = this.messages.concat(messages).slice(-MESSAGES_MAX);
    const news = events.filter(({ text }) => !NO_NEWS.test(text));
    this.events = this.events.concat(news).slice(-EVENTS_MAX);
    this.clusterEvents = this.clusterEvents.concat(news.filter((event) => !isAboutJobs(event))).slice(-EVENTS_MAX);
    for (const { at, kind, text } of events) {
      const isStart = kind === "process" && text.endsWith(" starts");
      if (isStart && at > (this.startTimes.at(-1) ?? 0) + START_GAP) this.startTimes.push(at);
    }
    this.#noteServers();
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
