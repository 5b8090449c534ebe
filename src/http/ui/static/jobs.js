// The list of jobs: further pages while it is scrolled, links to runs, and actions for several jobs.
import { call, each, jobPath } from "./api.js";
import { asked, counted, make, said } from "./dom.js";
import { refresh } from "./fresh.js";
import { morph } from "./morph.js";
import { once } from "./page.js";
import { localize, told } from "./times.js";

const list = document.getElementById("list");
const all = document.getElementById("all");
const boxes = () => [...list.querySelectorAll("tbody input")];
/** The names of the selected jobs. They stay selected when their rows move to another page. */
const selected = new Set();
const chosen = () => [...new Set(boxes().filter((box) => box.checked).map((box) => box.value))];

const showSelection = () => {
  for (const box of boxes()) box.checked = selected.has(box.value);
  const count = chosen().length;
  document.getElementById("chosen").value = count;
  document.getElementById("together").hidden = count === 0;
  all.checked = count > 0 && boxes().every((box) => box.checked);
  all.indeterminate = count > 0 && !all.checked;
};

let lastBox;
list.addEventListener("click", ({ target, shiftKey }) => {
  if (target.type !== "checkbox") return;
  const shown = boxes();
  const ends = [target, shiftKey && shown.includes(lastBox) ? lastBox : target].map((box) => shown.indexOf(box));
  for (const box of target === all ? shown : shown.slice(Math.min(...ends), Math.max(...ends) + 1)) {
    if (target.checked) selected.add(box.value); else selected.delete(box.value);
  }
  lastBox = target;
  showSelection();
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
  localize(next);
  morph(page, next);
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
document.addEventListener("fresh", () => { extend(); inSight.forEach(load); });

const report = (done, names, failed, control) => {
  said([`${done} ${counted(names.length - failed.length, "job")}`, ...failed.slice(0, 5)].join(". "), control);
  refresh();
};
const confirm = (question, action, names) => asked(question, action, "Cancel", make("p", {}, names.join(", ")));

const actions = {
  edit: async (names) => (await import("./bulk.js")).edit(names),
  pause: async (names) => (await import("./pause.js")).pause(names),
  resume: async (names) => report("Resumed", names, await each(names, (name) => call("POST", `v1/unpause?job=${encodeURIComponent(name)}`))),
  run: async (names) => {
    if (names.length > 1 && !(await confirm(`Run ${names.length} jobs now?`, "Run now", names))) return;
    report("Run requested for", names, await each(names, (name) => call("POST", `v1/${jobPath(name)}/run`)));
  },
  delete: async (names) => {
    if (!(await confirm(`Delete ${counted(names.length, "job")}, including history?`, "Delete", names))) return;
    const kept = [];
    const failed = await each(names, async (name) => {
      const job = await call("GET", `v1/${jobPath(name)}`);
      await call("DELETE", `v1/${jobPath(name)}`);
      kept.push(job);
      selected.delete(name);
    });
    showSelection();
    const onclick = ({ target }) => once(target, () => call("POST", "v1/restore", kept).then(refresh));
    report("Deleted", names, failed, make("button", { onclick }, "Undo"));
  },
};
document.getElementById("together").addEventListener("click", ({ target }) => {
  if (target.dataset.each) once(target, () => actions[target.dataset.each](chosen()));
});
