// What all screens have: buttons and forms that call the API, shortcuts, and the icon of the tab.
// @ts-nocheck
import { request } from "./api.js";
import { asked, counted, entries, hasInput, make, markCommands, said } from "./dom.js";
import { refresh } from "./fresh.js";
import { countDown, localize, localizeFields, zone } from "./times.js";

const go = (place) => { location.href = new URL(place, document.baseURI); };

/** Reports the result of a call, with a link if it has started a run. */
export const report = (text, path, { value, run }) => {
  said(value.matching_jobs === undefined ? text : `${text} for ${counted(value.matching_jobs, "job")}`, run ? make("a", { href: path.replace(/^v1\/(.*)\/run(\?.*)?$/, `$1/runs/${run}`) }, "Open run") : undefined);
  for (const warning of [value.warning, value.warnings].flat()) if (warning) said(warning);
  refresh();
};

const isReviewed = async (...all) => (await import("./plan.js")).review(...all);

const press = async (button) => {
  const { ask, action = button.textContent, keep, calendar, body, reason, then, done = "Done" } = button.dataset;
  const [method, path] = button.dataset.call.split(" ");
  // `reason` is the question that the user answers, with a reason for the audit log.
  const why = reason === undefined ? undefined : make("input", { maxLength: 200 });
  const details = why && make("div.fields.answering", {}, make("p.text", {}, reason), make("label", {}, "Reason (optional)", why));
  if (ask && !(await asked(ask, action, keep, details))) return;
  if (calendar && !(await isReviewed(`Delete the calendar ${calendar}?`, "Delete", { delete: { calendars: [calendar] } }))) return;
  const answer = await request(method, path, why ? { ...JSON.parse(body), reason: why.value.trim() } : body);
  if (then) go(then.replace("{id}", answer.value?.id)); else report(done, path, answer);
};

const send = async (form) => {
  const { plan, done = "Saved" } = form.dataset;
  const body = {};
  for (const [name, value] of new FormData(form)) {
    const field = form.elements[name];
    if (value === "") continue;
    if (field.type === "number") body[name] = Number(value);
    else body[name] = "list" in field.dataset ? entries(value) : value;
  }
  // A list that is left out stays as it is saved.
  for (const name of entries(form.querySelector("[data-clears]:checked")?.dataset.clears ?? "")) body[name] ??= [];
  if (plan && !(await isReviewed("Save this change?", "Save", plan in body ? body : { [plan]: [body] }))) return;
  const [method, pattern] = form.dataset.send.split(" ");
  const path = pattern.replace(/\{(\w+)\}/g, (_, name) => {
    const value = body[name];
    delete body[name];
    return encodeURIComponent(value);
  });
  report(done, path, await request(method, path, body));
};

const restore = async ({ dataset }) => {
  const { reviewAndApply } = await import("./plan.js");
  if (await reviewAndApply("Restore this version?", "Restore", { jobs: [JSON.parse(dataset.restore)] })) go(dataset.then);
};

/** Acknowledges the problem of a button with a note, or opens it again. */
const acknowledge = async ({ dataset: { problem, job, count, known } }) => {
  const body = { problem, jobs: job ? [job] : [], alike: count > 1 };
  const note = make("input", { maxLength: 500, autofocus: true });
  const lasts = make("p.quiet", {}, `It stays listed, for a day${job ? " or until a recovery" : ""}. Notifications go on.`);
  const subject = count > 1 ? counted(Number(count), "job") : job ?? "the cluster";
  const details = make("div.fields.answering", {}, lasts, make("label", {}, "Note (optional)", note));
  // Enter would press the first button, which cancels.
  note.onkeydown = (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    note.closest("dialog").close("yes");
  };
  if (known === undefined && !(await asked(`Acknowledge the problem of ${subject}?`, "Acknowledge", "Cancel", details))) return;
  await request("POST", `v1/problems/${known === undefined ? "" : "un"}acknowledge`, { ...body, note: note.value });
  refresh();
};

const busy = new WeakSet();
/** Does the work of a button or a form, unless it is still in progress, and shows its error. */
export const once = async (element, work) => {
  if (busy.has(element)) return;
  busy.add(element);
  try { await work(element); } catch (error) { said(error.message); } finally { busy.delete(element); }
};

// A control that the role does not allow stays focusable, so that keyboard and touch get the reason too.
document.addEventListener("click", (event) => {
  const denied = event.target.closest("[aria-disabled]");
  if (!denied) return;
  event.preventDefault();
  event.stopPropagation();
  said(denied.title);
}, true);
document.addEventListener("click", ({ target }) => {
  const button = target.closest("button");
  const { call, keys, close, pause, run, undo } = button?.dataset ?? {};
  if (call) once(button, press);
  if (button?.dataset.drain) once(button, async () => (await import("./drain.js")).drain(button.dataset.drain));
  if (button?.dataset.mark) once(button, async () => (await import("./mark-done.js")).markDone(button.dataset));
  if (button?.dataset.problem) once(button, acknowledge);
  if (undo) once(button, async () => (await import("./plan.js")).undo(undo));
  if (button?.dataset.restore) once(button, restore);
  if (run !== undefined) once(button, async () => (await import("./run-dialog.js")).openRunDialog());
  if (keys !== undefined) document.getElementById("keys").showModal();
  if (close !== undefined) button.closest("dialog").close();
  if (pause !== undefined) once(button, async () => (await import("./pause.js")).pause(entries(pause)));
});
document.addEventListener("submit", (event) => {
  if (!event.target.dataset.send) return;
  event.preventDefault();
  once(event.target, send);
});
document.getElementById("sign-in").addEventListener("click", async () => {
  // Another role may be allowed other things, which only a new page shows.
  if (await (await import("./sign-in.js")).signIn() && !hasInput()) location.reload();
});
// Empty filters stay out of the address.
document.querySelector("[role=search]")?.addEventListener("formdata", ({ formData }) => {
  for (const [name, value] of [...formData]) if (!value) formData.delete(name);
});

const places = { n: "./", j: "jobs", r: "history", t: "timeline", c: "cluster" };
let going = 0;
document.addEventListener("keydown", (event) => {
  const isTyping = event.target.closest("input, textarea, select, #yaml") || document.querySelector("dialog[open]");
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const search = document.querySelector("[data-search]");
  const place = (Date.now() - going < 1_500 && places[event.key]) || { c: "new", "/": !search && "jobs" }[event.key];
  going = event.key === "g" ? Date.now() : 0;
  if (place && !hasInput()) go(place);
  if (event.key === "?") document.getElementById("keys").showModal();
  if (event.key === "/") {
    event.preventDefault();
    search?.focus();
  }
});

// The server reads the selected team from a cookie, so it stays from page to page.
const team = document.getElementById("team");
const keepTeam = () => { document.cookie = `cronclave-team=${team.value}; Path=/; Max-Age=31536000; SameSite=Lax`; };
if (team && new URLSearchParams(location.search).get("team")) keepTeam();
team?.addEventListener("change", () => {
  keepTeam();
  const place = new URL(location);
  for (const name of ["team", "node", "_start"]) place.searchParams.delete(name);
  place.hash = "";
  // The job or the node on this page may be one of another team.
  const list = place.href.slice(document.baseURI.length).match(/^(jobs|nodes)\//)?.[1];
  go({ jobs: "jobs", nodes: "cluster" }[list] ?? place);
});

const icon = document.querySelector("link[rel=icon]");
const calm = icon.href;
const showCount = (count = Number(document.getElementById("screens").dataset.problems)) => {
  document.title = document.title.replace(/^(\(\d+\) )?/, count ? `(${count}) ` : "");
  const picture = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><rect width="32" height="32" rx="8" fill="#c4281c"/>
<text x="16" y="23" text-anchor="middle" font-family="sans-serif" font-weight="700" font-size="${count > 99 ? 15 : 21}" fill="#fff">${count > 99 ? "99+" : count}</text></svg>`;
  const href = count ? `data:image/svg+xml,${encodeURIComponent(picture)}` : calm;
  if (icon.href !== href) icon.href = href;
};
showCount();
document.addEventListener("fresh", () => showCount());
// Of a hidden tab, only the title and the icon can be seen.
setInterval(() => {
  if (document.hidden) request("GET", `v1/problems?limit=0&team=${team?.value ?? ""}`).then(({ value }) => showCount(value.count), () => undefined);
}, 30_000);

// The server needs the time zone to divide the timeline into days and hours.
document.cookie = `cronclave-zone=${zone}; Path=/; Max-Age=31536000; SameSite=Lax`;
if ((document.querySelector("[data-zone-name]")?.dataset.zoneName ?? zone) !== zone) refresh();
document.querySelector("[list=zones]")?.addEventListener("focus", () => {
  document.getElementById("zones").append(...["UTC", ...Intl.supportedValuesOf("timeZone")].map((name) => new Option(name)));
}, { once: true });

// The list of jobs leads here for a job with parameters.
if (location.hash === "#run" && document.querySelector("dialog#run")) {
  history.replaceState(null, "", location.pathname);
  import("./run-dialog.js").then((it) => it.openRunDialog());
}

localize(document);
markCommands(document.body);
localizeFields();
setInterval(() => countDown(document), 1_000);
