// Merges an edit with a change that somebody else has saved meanwhile.
// @ts-nocheck
import { asked, make, table } from "./dom.js";
import { differences, isObject, textOf } from "./plan.js";

const valueAt = (job, path) => path.reduce((value, key) => value?.[key], job);

/** A copy of `job` with another value at `path`. */
const withValue = (job, [key, ...rest], value) => ({ ...(isObject(job) && job), [key]: rest.length ? withValue(job?.[key], rest, value) : value });

/**
 * Shows both versions, and lets the user choose for each field. `base` is the version from which
 * both began. @returns {Promise<object | undefined>} the merged job, unless the user cancels.
 */
export const merge = async (base, theirs, mine) => {
  const fields = differences(theirs, mine).map(({ path, before, after }) => {
    const [isTheirs, isMine] = [before, after].map((value) => differences(valueAt(base, path), value).length > 0);
    const name = path.join(".");
    const [left, right] = [[before, !isMine], [after, isMine]].map(([value, checked]) =>
      make("label.mono", {}, make("input", { type: "radio", name, checked }), textOf(value) || "(not set)"));
    const title = make("span", {}, `${name} `, isTheirs && isMine && make("span.mark.mark-late", {}, "changed by both"));
    return { path, before, left, cells: [title, left, right] };
  });
  const details = make("div.plan", {}, make("p", {}, "Nothing was saved. Choose the value to keep for each field."),
    table(["Field", "Saved version", "Your version"], fields.map((it) => it.cells)));
  if (!(await asked("Somebody else has changed this job", "Merge and review", "Cancel", details))) return undefined;
  const merged = fields.filter((it) => it.left.control.checked).reduce((job, it) => withValue(job, it.path, it.before), mine);
  // This drops the keys without a value.
  return JSON.parse(JSON.stringify(merged));
};
