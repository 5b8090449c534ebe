// Moves a run through time: play, pause, step and seek. To go back, it runs the plan again from its start.
import { connect } from "./connection.js";
import { SECOND } from "./format.js";
import { Run } from "./run.js";

/** The most real time that one picture makes up for, in milliseconds. A slow device plays slower. */
const FRAME_MAX = 100;

/** How far a step looks for the next event. */
const STEP_MAX = 10 * SECOND;

/** Before the end of a seek, messages are recorded for this long, so that its picture has them. */
const MESSAGES_BEFORE = SECOND;

export class Player {
  run;
  isPlaying = false;
  speed = 1;
  /** The time that a seek is on its way to, or null. */
  goal = null;
  #connection;
  #opening;
  #tasks = [];
  #wake = () => {};
  #listener;

  /**
   * `listener` has `onFrame()` for each new state, `onChange()` after each command, `onVerdict()` when playing reaches
   * an interim verdict, and `onError(error)`.
   */
  constructor(listener) {
    this.#listener = listener;
  }

  /** Replaces the run. If the plan is not valid, it throws and the old run stays. */
  async open(plan, at, isPlaying) {
    this.#opening?.close();
    const connection = this.#opening = connect();
    const run = await Run.open(connection.ask, plan);
    this.#connection?.close();
    [this.#connection, this.#opening, this.#tasks] = [connection, undefined, []];
    Object.assign(this, { run, isPlaying, goal: at });
    this.#drive(run);
  }

  play(isPlaying) {
    if (this.run?.verdict) return this.#reopen(0, true);
    Object.assign(this, { isPlaying, goal: isPlaying ? this.goal : null });
    this.#queue(() => {});
  }

  /** Pauses at the next event of the list that `eventsOf(run)` returns. */
  step(eventsOf) {
    Object.assign(this, { isPlaying: false, goal: null });
    this.#queue(async (run) => {
      const [last, until] = [eventsOf(run).at(-1), run.now + STEP_MAX];
      while (!run.verdict && run.now < until && eventsOf(run).at(-1) === last) await run.advance(until, "step");
    });
  }

  seek(at) {
    if (this.run && (at < this.run.now || this.#opening)) return this.#reopen(at, this.isPlaying);
    if (!this.run?.verdict) this.goal = at;
    this.#queue(() => {});
  }

  act(actions) {
    this.#queue((run) => run.act(actions));
  }

  #reopen(at, isPlaying) {
    this.open(this.run.plan, at, isPlaying).then(this.#listener.onChange, this.#listener.onError);
  }

  #queue(task) {
    this.#tasks.push(task);
    this.#wake();
  }

  /** Sends all requests of a run, one at a time, until another run replaces it. */
  async #drive(run) {
    let before = performance.now();
    while (this.run === run) {
      const passed = Math.min(performance.now() - before, FRAME_MAX);
      before = performance.now();
      try {
        await this.#move(run, passed);
      } catch (error) {
        Object.assign(this, { isPlaying: false, goal: null });
        this.#listener.onError(error);
      }
      if (run.verdict) Object.assign(this, { isPlaying: false, goal: null });
      this.#listener.onFrame();
      if (this.#tasks.length || this.goal !== null) continue;
      await new Promise((resolve) => {
        this.#wake = resolve;
        if (this.isPlaying) requestAnimationFrame(resolve);
      });
    }
  }

  async #move(run, passed) {
    if (this.#tasks.length) {
      await this.#tasks.shift()(run);
      this.#listener.onChange();
    } else if (this.goal !== null) {
      const near = this.goal - MESSAGES_BEFORE;
      await (run.now < near ? run.advance(near, "skip") : run.advance(this.goal, "play"));
      if (run.now >= this.goal) this.goal = null;
    } else if (this.isPlaying) {
      const { interim } = run;
      await run.advance(run.now + passed * 1_000 * this.speed, this.speed > 10 ? "skip" : "play");
      if (run.interim && !interim) this.#listener.onVerdict();
    }
  }
}
