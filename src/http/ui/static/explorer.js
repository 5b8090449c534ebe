// The runs of a period: a filter applies at once, and a drag over bars zooms to their time.
// @ts-nocheck
const form = document.querySelector("[role=search]");
form.elements.outcome.addEventListener("change", () => form.requestSubmit());

const barOf = ({ target }) => target.closest(".columns a");
/** The bar at which the drag has begun. */
let first;

/** The bars from the first one to `last`, oldest first. */
const between = (last) => {
  const all = [...document.querySelectorAll(".columns a")];
  const ends = [first, last].map((bar) => all.indexOf(bar));
  return ends.includes(-1) ? [] : all.slice(Math.min(...ends), Math.max(...ends) + 1);
};

const mark = (bars) => {
  for (const bar of document.querySelectorAll(".columns a")) bar.classList.toggle("chosen", bars.includes(bar));
};

addEventListener("pointerdown", (event) => { first = event.button === 0 ? barOf(event) : undefined; });
addEventListener("pointermove", (event) => { if (first) mark(between(barOf(event))); });
addEventListener("pointercancel", () => { first = undefined; mark([]); });
addEventListener("pointerup", (event) => {
  const bars = first ? between(barOf(event)) : [];
  first = undefined;
  if (bars.length < 2) { mark([]); return; }
  const place = new URL(bars[0].href);
  place.searchParams.set("until", new URL(bars.at(-1).href).searchParams.get("until"));
  location.href = place;
});
