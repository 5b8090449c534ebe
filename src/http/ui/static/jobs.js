// The list of jobs: search, further pages while it is scrolled, links to runs, and actions for several jobs.
// @ts-nocheck
import { call, each, jobPath } from "./api.js";
import { asked, counted, debounced, make, said } from "./dom.js";
import { refresh, update } from "./fresh.js";
import { once } from "./page.js";
import { rested, steadily } from "./steady.js";
import { told } from "./times.js";

/** Maximum number of names in a question. */
const NAMED_MAX = 100;

const [list, all, bar] = ["list", "all", "together"].map((id) => document.getElementById(id));
const selectAll = bar.querySelector("[data-each=all]");
const boxes = () => [...list.querySelectorAll("tbody input")];
/** The names of the selected jobs, also of those whose rows are not loaded. */
const selected = new Set();

const showSelection = () => {
  const [shown, total] = [boxes(), Number(document.getElementById("count").dataset.total)];
  const names = new Set(shown.map((box) => box.value));
  // In a whole list, a job that has left it is not selected any more.
  if (names.size >= total) for (const name of selected) if (!names.has(name)) selected.delete(name);
  for (const box of shown) box.checked = selected.has(box.value);
  const [count, whole] = [selected.size, total].map((it) => it.toLocaleString("en"));
  const text = selected.size > total ? `${count} selected` : `${count} of ${whole} selected`;
  if (document.getElementById("chosen").value !== text) document.getElementById("chosen").value = text;
  bar.hidden = selected.size === 0;
  all.checked = selected.size > 0 && selected.size >= total && shown.every((box) => box.checked);
  all.indeterminate = selected.size > 0 && !all.checked;
  selectAll.textContent = `Select all ${whole}`;
  selectAll.disabled = all.checked;
};

let lastBox;
list.addEventListener("click", ({ target, shiftKey }) => {
  if (target.type !== "checkbox") return;
  const shown = boxes();
  const ends = [target, shiftKey && shown.includes(lastBox) ? lastBox : target].map((box) => shown.indexOf(box));
  if (target === all && shown.every((box) => selected.has(box.value))) selected.clear();
  else if (target === all) shown.forEach((box) => selected.add(box.value));
  else for (const { value } of shown.slice(Math.min(...ends), Math.max(...ends) + 1)) selected[target.checked ? "add" : "delete"](value);
  lastBox = target;
  showSelection();
});

// The list can be endless, so the keyboard jumps to the actions and back.
const focusActions = () => bar.querySelector("button:enabled").focus();
document.addEventListener("keydown", (event) => {
  const { key, target, ctrlKey, metaKey, altKey } = event;
  if (bar.hidden || ctrlKey || metaKey || altKey || target.closest("dialog, select, input:not([type=checkbox])")) return;
  if (key === "a" || (key === "Enter" && target.type === "checkbox")) {
    event.preventDefault();
    focusActions();
  }
  if (key === "Escape" && bar.contains(target)) (lastBox?.isConnected ? lastBox : all).focus();
});

// The marks of a row share one link, which follows the pointer.
for (const name of ["pointerover", "pointerdown", "click"]) {
  list.addEventListener(name, ({ target }) => {
    if (!target.matches("[data-runs] i")) return;
    const link = target.parentElement;
    const [id, due, took] = link.dataset.runs.split(";")[[...link.children].indexOf(target)].split(",");
    link.href = `${jobPath(link.closest("tr").dataset.key)}/runs/${id}`;
    target.title = [told(new Date(due * 1_000)), target.className || "succeeded", took].filter(Boolean).join(", ");
  });
}

/** The address of each page after the first. Each page is a `tbody`, and is updated while it is in sight. */
const addresses = new WeakMap();
const inSight = new Set();

const load = async (page) => {
  const answer = await fetch(`${addresses.get(page)}&rows`).catch(() => undefined);
  // The next update tries again.
  if (!answer?.ok) return;
  const next = make("tbody", { innerHTML: await answer.text() });
  if (page.rows.length) await rested();
  if (!page.isConnected) return;
  steadily((held) => update(page, next, held));
  extend();
};

const sight = new IntersectionObserver((changes) => {
  for (const { target, isIntersecting } of changes) {
    if (isIntersecting) { inSight.add(target); load(target); } else inSight.delete(target);
  }
}, { rootMargin: "800px" });

/** Adds an empty page at the end if there are more jobs. It is loaded when it comes near. */
const extend = () => {
  if (selected.size) showSelection();
  const more = list.lastElementChild.querySelector("[data-more]");
  if (!more) return;
  const page = list.createTBody();
  addresses.set(page, more.href);
  sight.observe(page);
};
extend();

/** The filters of the rows that are shown. */
let query = location.search;
document.addEventListener("fresh", () => {
  if (query !== location.search) {
    query = location.search;
    sight.disconnect();
    inSight.clear();
    for (const page of [...list.tBodies].slice(1)) page.remove();
    selected.clear();
    showSelection();
  }
  extend();
  inSight.forEach(load);
});

const filters = document.querySelector("[role=search]");
const search = () => {
  const text = String(new URLSearchParams(new FormData(filters)));
  history.replaceState(null, "", text ? `jobs?${text}` : "jobs");
  refresh();
};
const searchSoon = debounced(search);
// A part of a node's name selects nothing.
const isComplete = ({ value, list: nodes }) => !value || [...nodes.options].some((it) => it.value === value.trim());
filters.addEventListener("input", () => { if (isComplete(filters.elements.node)) searchSoon(); });
filters.addEventListener("submit", (event) => {
  if (!isComplete(filters.elements.node)) return;
  event.preventDefault();
  search();
});

const confirm = (question, action, names) => {
  const more = names.length > NAMED_MAX && `, and ${counted(names.length - NAMED_MAX, "more job")}`;
  return asked(question, action, "Cancel", make("p", {}, names.slice(0, NAMED_MAX).join(", "), more));
};

/** Saves one change, which can be undone as a whole. */
const apply = async (done, kind, change) => {
  const saved = await call("POST", "v1/apply", change);
  (await import("./plan.js")).saidSaved(`${done} ${counted(saved.changes.filter((it) => it.kind === kind).length, "job")}`, saved);
};

const actions = {
  all: async () => {
    const shown = query;
    const answer = await fetch(`jobs${query || "?"}&names`).catch(() => { throw new Error("The server does not answer."); });
    if (!answer.ok) throw new Error(new DOMParser().parseFromString(await answer.text(), "text/html").querySelector("main p")?.textContent);
    const names = await answer.json();
    if (shown !== query) return;
    selected.clear();
    for (const name of names) selected.add(name);
    showSelection();
    focusActions();
  },
  none: () => {
    selected.clear();
    showSelection();
    all.focus({ preventScroll: true });
  },
  edit: async (names) => (await import("./bulk.js")).edit(names),
  pause: async (names) => (await import("./pause.js")).pause(names),
  resume: (names) => apply("Resumed", "pause", { delete: { pauses: names.map((name) => `job ${name}`) } }),
  run: async (names) => {
    if (names.length > 1 && !(await confirm(`Run ${counted(names.length, "job")} now?`, "Run now", names))) return;
    const failed = await each(names, (name) => call("POST", `v1/${jobPath(name)}/run`));
    said([`Run requested for ${counted(names.length - failed.length, "job")}`, ...failed.slice(0, 5)].join(". "));
    refresh();
  },
  delete: async (names) => {
    if (!(await confirm(`Delete ${counted(names.length, "job")}, including history?`, "Delete", names))) return;
    await apply("Deleted", "job", { delete: { jobs: names } });
    actions.none();
  },
};
bar.addEventListener("click", ({ target }) => {
  if (target.dataset.each) once(target, () => actions[target.dataset.each]([...selected].sort()));
});
