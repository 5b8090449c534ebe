// The schedule builder, and the next runs of the schedule while it is typed.
// @ts-nocheck
import { call } from "./api.js";
import { debounced, make } from "./dom.js";
import { form } from "./job-form.js";
import { told } from "./times.js";

/** Number of next runs that are shown. */
const NEXT = 5;

const [builder, preview, repeat, step, minute, date, clock] = ["builder", "preview", "repeat", "step", "minute", "date", "clock"]
  .map((id) => document.getElementById(id));
const weekdays = [...document.querySelectorAll("#weekdays input")];
const { schedule, timezone, name, parents } = form.elements;

/** The schedule that the controls of the builder give for each way to repeat. */
const built = () => {
  const at = (clock.value || "00:00").split(":").map(Number).reverse().join(" ");
  return {
    minutes: `*/${step.value} * * * *`,
    hourly: `${minute.value || 0} * * * *`,
    daily: `${at} * * *`,
    weekly: `${at} * * ${weekdays.filter((day) => day.checked).map((day) => day.value).join() || "*"}`,
    monthly: `${at} ${date.value} * *`,
    manually: "@manually",
  };
};

/** Sets the builder to the typed schedule, or to "Custom" if it cannot build that. */
const recognize = () => {
  const text = schedule.value.trim().replace(/^0 (?=(\S+ ){4}\S+$)/, "");
  const [first, hour, day, , days = ""] = text.split(" ");
  const choose = (select, value) => { if ([...select.options].some((it) => it.value === value)) select.value = value; };
  choose(step, first.slice(2));
  choose(date, day);
  if (/^[0-5]?\d$/.test(first)) {
    minute.value = first;
    if (/^([01]?\d|2[0-3])$/.test(hour)) clock.value = `${hour.padStart(2, "0")}:${first.padStart(2, "0")}`;
  }
  if (/^[A-Z,]+$/.test(days)) for (const box of weekdays) box.checked = days.includes(box.value);
  repeat.value = Object.entries(built()).find(([, it]) => it === text)?.[0] ?? "custom";
};

/** The description and the next runs, in the time zone of the job, and in that of the browser if they differ. */
const explain = async () => {
  if (parents.value.trim()) return ["Runs after its parent jobs, not by a schedule."];
  if (!schedule.value.trim()) return [];
  // Some schedules depend on the name. One that is not finished says nothing about the schedule.
  const job = /^[\p{Ll}\p{N}_-]+$/u.test(name.value) ? name.value : "job";
  const query = new URLSearchParams({ schedule: schedule.value.trim(), timezone: timezone.value.trim(), job });
  const { description, next, timezone: timeZone, warnings = [] } = await call("GET", `v1/schedule?${query}`);
  const line = ({ due, note }) => {
    const at = new Date(due);
    const options = { dateStyle: "full", timeStyle: at.getSeconds() ? "medium" : "short" };
    const there = at.toLocaleString(undefined, { ...options, timeZone });
    const remarks = [there !== at.toLocaleString(undefined, options) && `your time: ${told(at)}`, note];
    return make("li", {}, `${there} `, make("span.quiet", {}, remarks.filter(Boolean).join("; ")));
  };
  const notices = warnings.map((text) => make("p.notice", {}, `Warning: ${text}`));
  return [make("strong", {}, description || "Runs only manually."), ...notices, make("ol", {}, ...next.slice(0, NEXT).map(line))];
};

const showNext = debounced(async (isLatest) => {
  const shown = await explain().catch((error) => [make("span.bad", {}, error.message)]);
  if (isLatest()) preview.replaceChildren(...shown);
});
const update = () => {
  for (const control of builder.querySelectorAll("[data-for]")) control.hidden = !control.dataset.for.includes(repeat.value);
  showNext();
};

builder.addEventListener("input", () => {
  schedule.value = built()[repeat.value] ?? schedule.value;
  update();
});
schedule.addEventListener("input", () => { recognize(); update(); });
for (const field of [timezone, name, parents]) field.addEventListener("input", showNext);
