// Completes the YAML of a job: keys and values from its JSON Schema, and the names of its own steps,
// parameters and results.
import { yamlLanguage } from "./codemirror.min.js";

/** @import { Completion, CompletionContext, SyntaxNode } from "./codemirror.min.js" */

/**
 * The part of JSON Schema that `cronclave schema` uses.
 * @typedef {Partial<{
 *   $ref: string, definitions: Record<string, Schema>, allOf: Schema[], anyOf: Schema[], if: Schema, then: Schema,
 *   properties: Record<string, Schema>, additionalProperties: Schema | boolean, required: string[], items: Schema,
 *   type: string | string[], const: string, enum: string[], examples: string[], description: string, doNotSuggest: boolean,
 * }>} Schema
 */

/** A value of the text. Entries of a list have no key. @typedef {{ key?: string, text: string, children: Value[] }} Value */

/** Stands in for the word at the cursor, so that the parser sees a whole key or value there. */
const CURSOR = "cronclave_cursor";

/** The keys of a step whose values are names of other steps. */
const STEP_KEYS = ["parents", "depends_on", "undoes", "same_node_as"];

/** Reads as much of a text as is valid. @param {string} source */
const read = (source) => {
  /** @param {SyntaxNode | null} node */
  const textOf = (node) => (node ? source.slice(node.from, node.to).replace(/^["']|["']$/g, "") : "");
  /** @type {Value[]} */
  const open = [{ text: "", children: [] }];
  yamlLanguage.parser.parse(source).iterate({
    enter: ({ name, node }) => {
      if (name === "Pair" || name === "Item") {
        open.unshift({ key: name === "Pair" ? textOf(node.getChild("Key")) : undefined, text: "", children: [] });
        open[1].children.push(open[0]);
      }
      if (name === "Literal" || name === "QuotedLiteral") open[0].text = textOf(node);
      return name !== "Key";
    },
    leave: ({ name }) => { if (name === "Pair" || name === "Item") open.shift(); },
  });
  return open[0];
};

/** Returns the values from `value` down to the cursor; none if it is elsewhere. @type {(value: Value) => Value[]} */
const pathToCursor = (value) => {
  if (value.key === CURSOR || value.text === CURSOR) return [value];
  const below = value.children.flatMap(pathToCursor);
  return below.length ? [value, ...below] : [];
};

/** @type {(value: Value, key: string) => Value | undefined} */
const field = (value, key) => value.children.find((it) => it.key === key);

/** Returns the keys of a map, or the texts of a list. @param {Value} [value] */
const namesIn = (value) => value?.children.map((it) => it.key ?? it.text) ?? [];

/**
 * Returns all schemas that apply to the end of a path.
 * @param {Schema} file
 * @param {Value[]} path
 */
const schemasAt = ({ definitions = {} }, [job, ...path]) => {
  const defaults = field(job, "step_defaults");
  /** Returns a field, or for a step its default. @type {(value: Value, key: string) => Value | undefined} */
  const effective = (value, key) => field(value, key) ?? (defaults && value === path[1] ? field(defaults, key) : undefined);
  /** @type {(condition: Schema, value: Value) => boolean} */
  const holds = ({ properties = {}, required = [] }, value) => Object.entries(properties)
    .every(([key, it]) => {
      const inner = effective(value, key);
      if (!inner) return !required.includes(key);
      return it.properties ? holds(it, inner) : inner.text === it.const;
    });
  /** @type {(schema: Schema | boolean | undefined, value: Value) => Schema[]} */
  const expand = (schema, value) => {
    if (typeof schema !== "object") return [];
    const named = definitions[schema.$ref?.split("/").pop() ?? ""];
    const parts = [named, schema.allOf, schema.anyOf, schema.if && holds(schema.if, value) && schema.then];
    return [schema, ...parts.flat().flatMap((it) => expand(it, value))];
  };
  /** @type {(schema: Schema, value: Value) => Schema | boolean | undefined} */
  const child = (schema, { key }) => (key === undefined ? schema.items : schema.properties?.[key] ?? schema.additionalProperties);
  return path.reduce((schemas, value) => schemas.flatMap((it) => expand(child(it, value), value)), expand(definitions.job, job));
};

/**
 * Returns the names of the job that can follow a key. The step on `path` does not name itself.
 * @param {string} key
 * @param {Value[]} path
 */
const ownNames = (key, path) => {
  const steps = field(path[0], "steps")?.children.filter((it) => !path.includes(it) && field(it, "name")) ?? [];
  /** @param {Value} step */
  const nameOf = (step) => field(step, "name")?.text ?? "";
  if (key === "param") return namesIn(field(path[0], "params"));
  if (key === "result") return steps.flatMap((step) => namesIn(field(step, "results")).map((name) => `${nameOf(step)}.${name}`));
  return STEP_KEYS.includes(key) && path[1]?.key === "steps" ? steps.map(nameOf) : [];
};

/** Returns the keys that the map at `path` lacks. @type {(file: Schema, path: Value[], colon: string) => Completion[]} */
const keysAt = (file, path, colon) => {
  const known = new Map(schemasAt(file, path).flatMap((it) => Object.entries(it.properties ?? {})).toReversed());
  return [...known].filter(([key, it]) => !it.doNotSuggest && !namesIn(path.at(-1)).includes(key))
    .map(([label, it]) => ({ label, apply: label + colon, info: it.description }));
};

/** Returns the values for the end of `path`. @type {(file: Schema, path: Value[], isQuoted: boolean) => Completion[]} */
const valuesAt = (file, path, isQuoted) => {
  const words = schemasAt(file, path).flatMap((it) => it.enum ?? it.examples ?? (it.type?.[0] === "boolean" ? ["true", "false"] : []));
  const names = ownNames(path.findLast((it) => it.key)?.key ?? "", path);
  return [...names, ...words].filter(Boolean).map((label) => ({ label, apply: isQuoted || /^[\w./+-]+$/.test(label) ? label : JSON.stringify(label) }));
};

/**
 * Returns what can be written at the cursor.
 * @param {Schema} file
 * @param {CompletionContext} context
 */
export const complete = (file, context) => {
  const { state, pos, explicit } = context;
  const from = context.matchBefore(/[\w@][\w./-]*/)?.from ?? pos;
  const line = state.doc.lineAt(pos);
  const [before, after] = [state.sliceDoc(line.from, from), state.sliceDoc(pos).replace(/^[\w./-]*/, "")];
  const reference = /\$\{(param|result):$/.exec(before)?.[1];
  if (reference) return { from, options: ownNames(reference, [read(state.sliceDoc())]).map((label) => ({ label })) };
  if (from === pos && !explicit) return null;

  const colon = after.startsWith(":") ? "" : ": ";
  const path = pathToCursor(read(state.sliceDoc(0, from) + CURSOR + (/^[ -]*$/.test(before) ? colon : "") + after));
  if (!path.length) return null;
  const isKey = path.at(-1)?.key === CURSOR;
  if (isKey) path.pop();
  // A word at the start of a line can also be an entry of a list.
  const keys = isKey ? keysAt(file, path, colon) : [];
  const options = keys.length ? keys : valuesAt(file, path, /["']$/.test(before));
  // After a whole value, Enter has to begin a new line.
  const isWhole = options.some((it) => it.apply === state.sliceDoc(from, pos));
  return isWhole && !explicit ? null : { from, options };
};
