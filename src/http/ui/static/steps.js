// Pages of runs with steps and of backfills: they move between events too, and show what matters first.
import { soon } from "./fresh.js";

/** How often a page with a running clock is renewed, in milliseconds. */
const EVERY = 2_000;
setInterval(() => { if (document.querySelector("[data-moves]")) soon(); }, EVERY);

// A large graph begins at the first step that needs attention.
const graph = document.querySelector(".graph");
const first = graph?.querySelector("a:is(.failed, .waiting)") ?? graph?.querySelector("a:is(.running, .again)");
if (first) {
  const [box, frame] = [first.getBoundingClientRect(), graph.getBoundingClientRect()];
  if (box.right > frame.right) graph.scrollLeft = box.left - frame.left - (frame.width - box.width) / 2;
  if (box.bottom > frame.bottom) graph.scrollTop = box.top - frame.top - frame.height / 2;
}

// The button of a backfill or a rerun starts the plan that is shown, so it goes once the form says something else.
document.getElementById("period")?.addEventListener("input", () => document.getElementById("plan").classList.add("outdated"));
