// Keeps what the user points at, or has focused with the keyboard, in its place during an update.
//
// An update waits while the pointer moves. Then the row under it keeps its position in its list, or
// leaves a gap, and the page scrolls by as much as the content above has grown.
// @ts-nocheck
import { said } from "./dom.js";
import { presentOf } from "./morph.js";

/** A pointer counts as moving for this long, and delays an update by at most this long, in milliseconds. */
const MOVING = 600;
const DELAY_MAX = 4_000;
/** After this time without input nobody is there, and the screen is shown in its true order. */
const IDLE = 120_000;

const ROW = "[data-key], li, tr";
const CONTROL = "a[href], button, input, select, textarea, summary";

/** The position of a mouse or pen over the page. */
let pointer;
let [movesUntil, lastInput] = [0, 0];
/** Whether an update has put another control under a pointer that has not moved since. */
let isSwapped = false;
/** The anchors of the last update, if it had to hold them. */
let holding = [];
/** The element that was moved down, and the position to which the page was scrolled from its top. */
let padded, scrolledTo;

const pointed = () => pointer && document.elementFromPoint(...pointer);

/** The innermost control or row at the pointer, and the focus of the keyboard, as far as they are in sight. */
const anchors = () => {
  if (Date.now() - lastInput > IDLE || document.querySelector("dialog[open]")) return [];
  return [pointed()?.closest(`${CONTROL}, ${ROW}`), document.querySelector(":focus-visible:not(main)")].filter((it) => {
    const box = it?.closest("main, #notices") && it.getBoundingClientRect();
    return box && box.bottom > 0 && box.top < innerHeight;
  });
};

/** Resolves when the pointer rests. */
export const rested = async () => {
  const end = Date.now() + DELAY_MAX;
  while (Date.now() < Math.min(movesUntil, end)) await new Promise((wake) => { setTimeout(wake, 100); });
};

/** Moves the page so that an element is at `top` again. */
const putBack = (element, top) => {
  const [wasAtTop, shift] = [scrollY === 0, () => element.getBoundingClientRect().top - top];
  if (Math.abs(shift()) < 1) return false;
  document.body.style.minHeight = `${scrollY + shift() + innerHeight}px`;
  scrollBy(0, shift());
  if (wasAtTop) scrolledTo = scrollY;
  padded = element.closest("main, #notices");
  if (shift() <= -1) padded.style.marginTop = `${-shift()}px`;
  return true;
};

/** Changes the page. `change` gets the rows that have to keep their positions. */
export const steadily = (change) => {
  const [all, control] = [anchors(), pointed()?.closest(CONTROL)];
  const rows = all.map((it) => it.closest(ROW)).filter(Boolean);
  const marks = all.flatMap((it) => [it, it.closest(ROW)]).filter(Boolean).map((it) => [it, it.getBoundingClientRect().top]);
  padded?.style.removeProperty("margin-top");
  if (scrolledTo === scrollY) scrollTo(0, 0);
  [padded, scrolledTo] = [];
  change(rows);
  const [mark, top] = marks.find(([it]) => it.isConnected || (rows.includes(it) && presentOf(it))) ?? [];
  const wasMoved = mark && putBack(presentOf(mark), top);
  if (!wasMoved) document.body.style.removeProperty("min-height");
  holding = wasMoved || rows.length ? anchors() : [];
  const now = pointed()?.closest(CONTROL);
  const isSame = (one, other) => one?.closest(ROW) === other.closest(ROW) && one.textContent === other.textContent;
  if (now?.matches("button, input") && !(control && isSame(control, now))) isSwapped = true;
};

/** Calls `release` when the user has left what the last update held. */
export const onRelease = (release) => {
  const check = () => {
    if (!holding.length || anchors().some((it) => holding.includes(it))) return;
    holding = [];
    release();
  };
  for (const name of ["pointerover", "focusin"]) addEventListener(name, check);
  document.documentElement.addEventListener("pointerleave", () => { pointer = undefined; check(); });
};

addEventListener("pointermove", ({ clientX, clientY, pointerType }) => {
  pointer = pointerType === "touch" ? undefined : [clientX, clientY];
  [movesUntil, lastInput, isSwapped] = [Date.now() + MOVING, Date.now(), false];
}, true);
addEventListener("pointerdown", () => { [movesUntil, lastInput] = [Date.now() + DELAY_MAX, Date.now()]; }, true);
for (const name of ["pointerup", "pointercancel"]) addEventListener(name, () => { movesUntil = 0; }, true);
for (const name of ["keydown", "wheel", "focusin"]) addEventListener(name, () => { lastInput = Date.now(); }, { capture: true, passive: true });
addEventListener("click", (event) => {
  if (!isSwapped || !event.detail || event.pointerType === "touch" || event.target.closest("dialog, #toast")) return;
  isSwapped = false;
  event.preventDefault();
  event.stopImmediatePropagation();
  said("Nothing was done: the page has changed under the pointer. Check the button, and click again.");
}, true);
