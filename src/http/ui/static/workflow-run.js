// The page of a run with steps. The address names the step and the execution that are open beside
// the graph. Without them the server chooses, so the page follows a run from step to step.
import { around, byId } from "./elements.js";
import { refresh } from "./fresh.js";
import { revealStep } from "./graph.js";
import { clearOutput, showOutput } from "./output.js";
import "./steps.js";

const [panel, log] = ["panel", "log"].map(byId);
const source = () => document.getElementById("source")?.dataset;

/** The execution whose output is shown. @type {string | undefined} */
let execution;
/** The box of the step that is open. @type {Element | null} */
let box = null;
/** Whether the user has chosen a step that is not shown yet. */
let isChoosing = false;

const showChosen = () => {
  const [next, current] = [source(), document.querySelector(".graph [aria-current]")];
  if (current && current !== box) revealStep(current);
  box = current;
  log.hidden = !next;
  if (next?.execution !== execution) {
    execution = next?.execution;
    clearOutput();
    if (next) showOutput(next);
  }
  // An update restores the scroll position after this event.
  if (isChoosing) requestAnimationFrame(() => panel.scrollIntoView({ block: "nearest" }));
  isChoosing = false;
};
showChosen();
document.addEventListener("fresh", showChosen);
addEventListener("popstate", refresh);

document.addEventListener("click", (event) => {
  const link = around(event, "main a[href$='#step']");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  history.pushState(null, "", link.getAttribute("href"));
  // The keyboard would have to pass all other steps to get there.
  if (event.detail === 0) byId("step").focus({ preventScroll: true });
  isChoosing = true;
  refresh();
});

// An output that somebody reads stays, also when its step ends or is retried.
for (const name of ["pointerdown", "focusin", "wheel"]) {
  log.addEventListener(name, () => {
    if (!isChoosing && !new URLSearchParams(location.search).has("execution")) history.replaceState(null, "", source()?.address);
  }, { passive: true });
}
