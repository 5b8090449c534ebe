// The form for a notification, which can send a test message before it is saved.
// @ts-nocheck
import { call } from "./api.js";
import { asked, entries, worded } from "./dom.js";
import { refresh } from "./fresh.js";
import { once } from "./page.js";

/** The label and an example for the required setting of a channel. */
const MAIN = {
  url: ["Webhook URL", "https://hooks.example.com/abc"],
  key: ["Integration key", "the key, or ${secret:NAME}"],
  to: ["Email addresses", "by default the owner of the job"],
};

const form = document.getElementById("new-alert");
const { channel, to, name, jobs, result } = form.elements;
const isTaken = (text) => [...document.querySelectorAll("#notify strong")].some((it) => it.textContent === text);

const describe = () => {
  const { main } = channel.selectedOptions[0].dataset;
  [document.getElementById("to-label").textContent, to.placeholder] = MAIN[main];
  to.required = main !== "to";
  const usual = name.dataset.prefix + channel.value;
  name.placeholder = usual;
  for (let n = 2; isTaken(name.placeholder); n += 1) name.placeholder = `${usual}-${n}`;
};
describe();
channel.addEventListener("change", describe);
document.addEventListener("fresh", describe);

/** Tests or saves the notification. @returns {Promise<string>} the result in words. */
const submit = async (isTest) => {
  const [named, on] = [name.value.trim() || name.placeholder, new FormData(form).getAll("on")];
  if (!on.length) throw new Error("Choose at least one event to notify on.");
  const path = `v1/notifications/${encodeURIComponent(named)}`;
  const after_failures = new FormData(form).get("after_failures") || undefined;
  const rule = { channel: channel.value, to: to.value, jobs: entries(jobs.value), on, after_failures, settings: { page_url: document.baseURI } };
  if (isTest) {
    await call("POST", `${path}/test?unsaved`, rule);
    return "Test message sent. Not saved yet.";
  }
  if (isTaken(named) && !(await asked(`Replace the notification ${named}?`, "Replace"))) return "";
  const { warning, warnings = [] } = await call("PUT", path, rule);
  form.reset();
  refresh();
  const notes = [warning, ...warnings].filter(Boolean).join("; ");
  return notes ? `Saved, but ${notes}` : "Saved.";
};

form.addEventListener("submit", (event) => {
  event.preventDefault();
  once(form, async () => {
    [result.className, result.value] = ["quiet", "Sending."];
    [result.className, result.value] = await submit(event.submitter.value === "test")
      .then((text) => ["good", text], (error) => ["bad", worded(error.message)]);
  });
});
