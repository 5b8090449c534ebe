// Converts between the form of a job and its definition. Only fields that were edited change the
// definition, so whatever the form cannot show stays as it is.
// @ts-nocheck
import { entries, pairs } from "./dom.js";
import { textOf } from "./plan.js";

export const form = document.getElementById("form");

const lines = (text) => entries(text, "\n");
const assignments = (values) => Object.entries(values ?? {}).map(([key, value]) => `${key}=${textOf(value)}`);
const only = (values, keeps) => Object.fromEntries(Object.entries(values ?? {}).filter(([key, value]) => keeps(value, key)));
const hasLines = (value) => textOf(value).includes("\n");
const hasBlanks = (config) => assignments(config).some((it) => /\s/.test(it));

/** For each field, the conversion of a value to text, and back. */
const TEXT = [textOf, (text) => text.trim()];
const NUMBER = [textOf, Number];
const MAP = [
  (values) => assignments(only(values, (it) => !hasLines(it))).join("\n"),
  (text, before) => ({ ...only(before, hasLines), ...pairs(lines(text)) }),
];
const FIELDS = {
  name: TEXT, owner: TEXT, description: TEXT, schedule: TEXT, timezone: TEXT, concurrency: TEXT, metadata: MAP,
  parents: [textOf, (text) => entries(text)],
  retries: [(count) => textOf(count ?? 0), Number],
  slots: NUMBER, priority: NUMBER, pause_after_failures: NUMBER, prefer: MAP, sticky: [(is) => textOf(is || ""), Boolean],
  processors: [
    (all) => Object.entries(only(all, (it) => !hasBlanks(it))).map(([name, config]) => [name, ...assignments(config)].join(" ")).join("\n"),
    (text, before) => ({
      ...only(before, hasBlanks),
      ...Object.fromEntries(lines(text).map((line) => line.split(/\s+/)).map(([name, ...config]) => [name, pairs(config)])),
    }),
  ],
};

/** Separates the number of nodes from the tags, which store it as in `web:1`. Every node has the role `cronclave`. */
const placementOf = ({ tags, nodes, steps }) => {
  const all = Object.entries(tags ?? {}).map(([key, value]) => [key, .../^(.*?)(?::(\d+))?$/s.exec(textOf(value)).slice(1)]);
  const counts = all.map((it) => it[2]).filter(Boolean);
  const usual = steps && !all.length ? 1 : "all";
  return {
    nodes: textOf(nodes ?? (counts.length ? Math.min(...counts) : usual)),
    tags: Object.fromEntries(all.filter(([key, value]) => key !== "role" || value !== "cronclave")),
  };
};

const shownPart = () => form.querySelector("[data-executor]");
/** The settings of each executor. Only those of the chosen one are in the form. */
const parts = new Map([shownPart(), ...[...form.querySelectorAll("template")].map((it) => document.adoptNode(it.content.firstElementChild))]
  .map((part) => [part.dataset.executor, part]));
/** The fields for the settings of the chosen executor, by name. */
export const settings = () => new Map([...shownPart().querySelectorAll("[data-setting]")].map((field) => [field.dataset.setting, field]));
const others = () => shownPart().querySelector("[data-others]");

form.elements.executor.addEventListener("change", ({ target }) => {
  // Typed text stays if the other executor has the same setting.
  const typed = settings();
  shownPart().replaceWith(parts.get(target.value));
  for (const [name, field] of settings()) if (!field.value && typed.get(name)?.type !== "checkbox") field.value = typed.get(name)?.value ?? "";
});

/** The text of a field; empty for the default. */
const valueOf = (field) => {
  if (field.type === "checkbox") return field.checked ? "true" : "";
  return field.selectedIndex === 0 || !field.value.trim() ? "" : field.value;
};

/** The definition with which the form was filled, and the text that each field got. */
let base = {};
const filled = new WeakMap();

const put = (field, text) => {
  if (field.options && text && ![...field.options].some((it) => it.value === text)) field.add(new Option(text));
  if (field.type === "checkbox") field.checked = /^(1|t|true|yes|on)$/i.test(text);
  else field.value = text || (field.options?.[0].value ?? "");
  filled.set(field, valueOf(field));
  if (text) field.closest("details")?.setAttribute("open", "");
};

/** Shows a definition in the form. */
export const fill = (written) => {
  // A job with steps need not name its executor.
  const job = written.steps ? { executor: "steps", ...written } : written;
  if (!parts.has(job.executor)) throw new Error(`executor "${job.executor ?? ""}" is not valid: expected one of ${[...parts.keys()].join(", ")}`);
  base = job;
  for (const [name, [write]] of Object.entries(FIELDS)) put(form.elements[name], write(job[name]));
  put(form.elements.nodes, placementOf(job).nodes);
  put(form.elements.tags, MAP[0](placementOf(job).tags));
  form.elements.executor.value = job.executor;
  shownPart().replaceWith(parts.get(job.executor));
  for (const [name, field] of settings()) put(field, textOf(job.executor_config?.[name]));
  put(others(), MAP[0](only(job.executor_config, (_, key) => !settings().has(key))));
  if (others().value) others().parentElement.hidden = false;
  form.elements.schedule.dispatchEvent(new Event("input"));
};

/** Returns the definition in the form. An error has its `field`. */
export const read = () => {
  const isEdited = (field) => valueOf(field) !== filled.get(field);
  const parse = (field, convert, before) => {
    try { return convert(valueOf(field), before); } catch (error) { throw Object.assign(error, { field }); }
  };
  const job = { ...base, executor: form.elements.executor.value };
  for (const [name, [, convert]] of Object.entries(FIELDS)) {
    if (!isEdited(form.elements[name])) continue;
    job[name] = parse(form.elements[name], convert, base[name]);
    if (["", "{}"].includes(textOf(job[name] || ""))) delete job[name];
  }
  const { nodes, tags } = form.elements;
  if (isEdited(nodes) || isEdited(tags)) {
    job.tags = parse(tags, MAP[1], placementOf(base).tags);
    job.nodes = Number(nodes.value) || nodes.value.trim();
    if (!/^([1-9]\d*|all)$/i.test(job.nodes)) throw Object.assign(new Error("Enter a number of nodes, such as 1, or all."), { field: nodes });
  }
  const isSame = job.executor === base.executor;
  let config = isSame ? { ...base.executor_config } : {};
  if (!isSame || isEdited(others())) config = { ...only(config, (_, key) => settings().has(key)), ...parse(others(), MAP[1], config) };
  for (const [name, field] of settings()) {
    if (isSame && !isEdited(field)) continue;
    if (valueOf(field)) config[name] = valueOf(field); else delete config[name];
  }
  return { ...job, executor_config: config };
};
