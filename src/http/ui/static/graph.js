// Zooms, drags and searches a graph of steps or jobs. A page has at most one, which the server draws.
import { around, byId } from "./elements.js";

/** The factor of one zoom step, and the largest scale. */
const STEP = 1.25;
const SCALE_MAX = 2;
/** The smallest scale at which names can be read. Only the user goes below it. */
const READABLE = 0.7;

const main = byId("main");
/** The scale that the user has chosen. @type {number | undefined} */
let chosen;
let scale = 1;

/** Returns the graph if it is shown: its frame, its picture, and the scale at which all of it fits. */
const shown = () => {
  const frame = document.querySelector(".graph");
  const svg = frame?.querySelector("svg");
  if (!frame?.clientWidth || !svg) return undefined;
  const { width, height } = svg.viewBox.baseVal;
  // The frame of a graph that runs downwards has no limit.
  const room = Number.parseFloat(getComputedStyle(frame).maxHeight) || Infinity;
  return { frame, svg, width, fitting: Math.min(1, frame.clientWidth / width, room / height) };
};

/** Gives the graph its size. The size is a style of `main`, because updates reset the graph's own attributes. */
export const sizeGraph = () => {
  const graph = shown();
  if (!graph) return;
  scale = Math.min(SCALE_MAX, Math.max(graph.fitting, chosen ?? READABLE));
  main.style.setProperty("--graph-width", `${Math.floor(graph.width * scale)}px`);
};

/**
 * Zooms around a point of the window, by default the middle of the frame. The scale 0 fits.
 * @param {number} to
 * @param {{ x: number, y: number }} [point]
 */
const zoom = (to, point) => {
  const graph = shown();
  if (!graph) return;
  const [frame, before] = [graph.frame, graph.svg].map((it) => it.getBoundingClientRect());
  const { x, y } = point ?? { x: frame.x + frame.width / 2, y: frame.y + frame.height / 2 };
  chosen = to;
  sizeGraph();
  const after = graph.svg.getBoundingClientRect();
  const factor = after.width / before.width;
  graph.frame.scrollBy(after.x + (x - before.x) * factor - x, after.y + (y - before.y) * factor - y);
};

/** Moves a step to the middle of the frame, unless it is in sight. @param {Element} step */
export const revealStep = (step) => {
  const graph = shown();
  if (!graph) return;
  const [box, frame] = [step, graph.frame].map((it) => it.getBoundingClientRect());
  if (box.left < frame.left || box.right > frame.right) graph.frame.scrollLeft += box.x - frame.x - Math.max(0, frame.width - box.width) / 2;
  if (box.top < frame.top || box.bottom > frame.bottom) graph.frame.scrollTop += box.y - frame.y - (frame.height - box.height) / 2;
};

/** Fades the steps that do not match the search, and returns the best match. */
export const markMatches = () => {
  const field = document.getElementById("find-step");
  const text = field instanceof HTMLInputElement ? field.value.trim().toLowerCase() : "";
  const steps = [...document.querySelectorAll(".graph [data-key]")].map((box) => ({ box, name: box.getAttribute("data-key") ?? "" }));
  for (const { box, name } of steps) box.classList.toggle("faded", !name.includes(text));
  return text ? (steps.find(({ name }) => name === text) ?? steps.find(({ name }) => name.includes(text)))?.box : undefined;
};

main.addEventListener("click", (event) => {
  const direction = around(event, "[data-zoom]")?.dataset.zoom;
  if (direction) zoom({ in: scale * STEP, out: scale / STEP }[direction] ?? 0);
});
// A pinch on a touchpad arrives as a wheel with Ctrl.
main.addEventListener("wheel", (event) => {
  if (!(event.ctrlKey || event.metaKey) || !around(event, ".graph")) return;
  event.preventDefault();
  zoom(scale * STEP ** Math.max(-1, Math.min(1, -event.deltaY / 25)), event);
}, { passive: false });
main.addEventListener("pointerdown", (event) => {
  if (event.pointerType === "mouse" && event.button === 0 && !around(event, "a")) around(event, ".graph svg")?.setPointerCapture(event.pointerId);
});
main.addEventListener("pointermove", (event) => {
  const svg = around(event, ".graph svg");
  if (event.pointerType === "mouse" && svg?.hasPointerCapture(event.pointerId)) svg.parentElement?.scrollBy(-event.movementX, -event.movementY);
});
main.addEventListener("input", (event) => {
  const match = around(event, "#find-step") && markMatches();
  if (!match) return;
  if (scale < READABLE) zoom(READABLE);
  revealStep(match);
});
main.addEventListener("keydown", (event) => {
  const isSearch = event.key === "Enter" && around(event, "#find-step");
  const button = ["Enter", " "].includes(event.key) && around(event, ".graph [role=button]");
  if (!isSearch && !button) return;
  event.preventDefault();
  (button || markMatches())?.dispatchEvent(new MouseEvent("click", { bubbles: true, cancelable: true }));
});
addEventListener("resize", sizeGraph);
document.addEventListener("fresh", () => { sizeGraph(); markMatches(); });

sizeGraph();
const first = document.querySelector(".graph a:is(.again, .failed, .running)");
if (first) revealStep(first);
