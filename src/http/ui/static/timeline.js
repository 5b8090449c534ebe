// The timeline: the time under the pointer, and the runs of one job in one hour.
// @ts-nocheck
import { told } from "./times.js";

const timeline = document.getElementById("timeline");

/** The lane under the pointer, the link of the hour there, and the time. */
const pointed = ({ target, clientX }) => {
  const lane = target.closest("[data-key] svg")?.parentElement;
  const hour = lane && [...timeline.querySelectorAll(".hours a")].findLast((it) => it.getBoundingClientRect().left <= clientX);
  if (!hour) return {};
  const { left, width } = hour.getBoundingClientRect();
  const minutes = Math.floor((clientX - left) / width * 6) * 10;
  return { lane, hour, at: new Date(Date.parse(new URL(hour.href).searchParams.get("from")) + minutes * 60_000) };
};

timeline.addEventListener("pointermove", (event) => {
  const { lane, at } = pointed(event);
  if (lane) lane.title = [lane.dataset.key, `around ${told(at)}`, ...event.target.classList].join(", ");
});
timeline.addEventListener("click", (event) => {
  const { lane, hour } = pointed(event);
  if (lane) location.href = `${hour.href}&job=${encodeURIComponent(lane.dataset.key)}`;
});

// A narrow screen begins at the present.
const now = timeline.querySelector(".now line");
if (now) timeline.querySelector(".lanes").scrollLeft = now.getBoundingClientRect().left - innerWidth / 2;
