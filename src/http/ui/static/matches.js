// Says below a form how many jobs its labels and names select, and offers similar ones.
// @ts-nocheck
import { call } from "./api.js";
import { counted, debounced, entries, make } from "./dom.js";

/** Counts the jobs for `{ name, jobs, labels }`. */
export const matchesOf = (selection) => call("POST", "editor/matches", selection);

/** The element that shows the matches. Its buttons correct the entries in `fields`. */
export const matchesView = (matches, fields) => {
  const { matching_jobs: count, warnings = [], suggestions = [] } = matches ?? {};
  const buttons = suggestions.map(({ given, similar }) => make("button", {
    type: "button",
    onclick: () => {
      const field = fields.find((it) => it.value.includes(given));
      field.value = field.value.trim() === given ? similar : entries(field.value).map((it) => (it === given ? similar : it)).join(", ");
      field.dispatchEvent(new Event("input", { bubbles: true }));
      field.focus();
    },
  }, `Use ${similar}`));
  const number = matches && make("strong", {}, `${counted(count, "job")} ${count === 1 ? "matches" : "match"}${warnings.length ? ":" : "."}`);
  return make(warnings.length ? "p.matches.notice" : "p.matches", {}, number, ` ${warnings.join(". ")} `, ...buttons);
};

for (const form of new Set([...document.querySelectorAll("[data-selects]")].map((it) => it.form))) {
  const fields = [...form.querySelectorAll("[data-selects]")];
  const place = make("div.selected", { role: "status" });
  const typed = (kind) => fields.find((it) => it.dataset.selects === kind)?.value.trim() ?? "";
  const show = debounced(async (isLatest) => {
    // The setting of a team is for the jobs of that team only.
    const name = form.elements[form.dataset.namedBy]?.value.trim();
    const [jobs, labels] = [entries(typed("jobs")), typed("label") ? [typed("label")] : entries(typed("labels"))];
    const matches = jobs.length + labels.length > 0 && await matchesOf({ name, jobs, labels }).catch(() => undefined);
    if (isLatest()) place.replaceChildren(matches ? matchesView(matches, fields) : "");
  });
  form.after(place);
  form.addEventListener("input", ({ target }) => { if (fields.includes(target) || target.name === form.dataset.namedBy) show(); });
  form.addEventListener("reset", show);
}
