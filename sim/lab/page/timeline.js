// The timeline: steps of the plan, leaders, and what became of each run. A slider lies over it.
import { $, clearCanvas } from "./dom.js";
import { LENGTH } from "./experiments.js";
import { SECOND, termColour } from "./format.js";
import { FATES } from "./score.js";

/** The timeline grows by this much, and has a label at each sixth of its length. */
const SECTION = 30 * SECOND;

const REPAIR = /^(restart|heal|mend|rejoin|resume|attach) | well$/;
const NO_FAULT = /^(mark|expect|config|rest|tick|burst|admin|apply|image)\b/;

/** Returns the time that is shown. An experiment is open-ended, any other plan is shown in full. */
const spanOf = (run, at) => {
  const planned = run.end === LENGTH * SECOND ? run.steps.at(-1)?.at ?? 0 : run.end;
  return Math.ceil((Math.max(planned, at) + 4 * SECOND) / SECTION) * SECTION;
};

/** Draws the timeline, with the slider at the time `at`. */
export const drawTimeline = (run, at) => {
  const { pen, width } = clearCanvas($("history"));
  const span = spanOf(run, at);
  const x = (time) => width * time / span;
  const box = (colour, ...bounds) => {
    pen.fillStyle = colour;
    pen.beginPath();
    pen.roundRect(...bounds, 4);
    pen.fill();
  };
  const label = (colour, ...textAndPlace) => Object.assign(pen, { fillStyle: colour }).fillText(...textAndPlace);
  pen.font = "500 10px Inter, system-ui, sans-serif";
  for (const top of [2, 20, 38]) box("#ffffff0b", 0, top, width, 14);
  for (let time = 0; time < span; time += span / 6) label("#a3b3ae", `${time / SECOND} s`, x(time), 66);
  for (const step of run.steps.filter(({ action }) => !NO_FAULT.test(action))) {
    const [colour, sign] = REPAIR.test(step.action) ? ["#7fd6b9", "▲"] : ["#ff9183", "▼"];
    label(colour, sign, x(step.at) - pen.measureText(sign).width / 2, 13);
  }
  run.leaders.forEach(([from, leader], index) => {
    const length = x((run.leaders[index + 1]?.[0] ?? run.now) - from);
    if (!leader) return box("#ff9183", x(from), 26, length, 2);
    const [{ name }, term] = [run.machines[leader[0]], leader[1]];
    box(termColour(term), x(from), 20, length, 14);
    if (length > 22) label("#0b1a18", length > 72 ? `${name} · term ${term}` : name, x(from) + 5, 31);
  });
  const places = Object.fromEntries(Object.keys(FATES).map((fate) => [fate, new Set()]));
  for (const [time, fate] of run.marks.values()) places[fate].add(Math.round(x(time)));
  Object.assign(pen, { font: "700 12px Inter, system-ui, sans-serif", textAlign: "center" });
  for (const [fate, [sign, colour]] of Object.entries(FATES)) {
    for (const left of places[fate]) label(colour, sign, left, 49);
  }
  if (!$("time").dataset.dragged) Object.assign($("time"), { max: span / SECOND, value: at / SECOND });
};
