// The dialog that marks a step or a scheduled time as done.
// @ts-nocheck
import { call } from "./api.js";
import { asked, entries, make } from "./dom.js";

/** Asks for a note and for the results that a step declares, and sends the mark. */
export const markDone = async ({ mark, ask, follows, body = "{}", results = "" }) => {
  const note = make("input", { maxLength: 500, autofocus: true });
  const fields = entries(results).map((name) => [name, make("input", {})]);
  const details = make("div.fields.answering", {},
    make("p.quiet", {}, `${follows} The report and the audit log show your name and your note.`),
    make("label", {}, "Note", note),
    ...fields.map(([name, input]) => make("label", {}, `Result ${name}`, input)));
  if (!(await asked(ask, "Mark as done", "Cancel", details))) return;
  const given = fields.length > 0 && { results: Object.fromEntries(fields.map(([name, { value }]) => [name, value]).filter(([, value]) => value)) };
  await call("POST", mark, { ...JSON.parse(body), ...given, note: note.value });
  location.reload();
};
