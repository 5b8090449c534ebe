// Elements, messages and questions. Texts become text nodes, never HTML.
// @ts-nocheck

/** A child of an element. Those that count as false are left out. @typedef {Node | string | false | 0 | null | undefined} Child */

/**
 * Creates an element from `tag.class.class`, its properties and its children.
 * @type {(selector: string, properties?: object, ...children: Child[]) => HTMLElement}
 */
export const make = (selector, properties, ...children) => {
  const [tag, ...classes] = selector.split(".");
  const element = Object.assign(document.createElement(tag), properties);
  if (classes.length) element.className = classes.join(" ");
  element.append(...children.filter(Boolean));
  return element;
};

/** Creates a table whose rows begin with their heading. */
export const table = (titles, rows) => make("table", {},
  make("thead", {}, make("tr", {}, ...titles.map((title) => make("th", { scope: "col" }, title)))),
  make("tbody", {}, ...rows.map(([first, ...cells]) =>
    make("tr", {}, make("th", { scope: "row" }, first), ...cells.map((cell) => make("td", {}, cell))))));

/** A number with its noun, such as "2 jobs". */
export const counted = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;

/** Rewords a message of the server that is written for callers of the API. @param {string} text */
export const worded = (text) => text
  .replace(/^(Job validation failed|Unable to parse payload): /, "")
  .replace(/^this call/, "This action").replace("the role of the caller", "your role").replace(/the role (.*) of the caller/, "your role $1")
  .replace("to delete them as well, add ?cascade", "delete them first, or together with it in the list of jobs")
  .replace(/(?<=field |variant |of |expected |, |or |run |with )`([\w -]+)`/g, '"$1"');

/** The text of an error that was caught. @param {unknown} error */
export const messageOf = (error) => worded(error instanceof Error ? error.message : String(error));

/** Shows the commands that texts of the server have in backticks as code. Output and definitions stay as they are. */
export const markCommands = (root) => {
  for (const element of root.textContent.includes("`cronclave") ? root.querySelectorAll("*:not(:is(pre, samp, code, textarea, .mono), :is(pre, .mono) *)") : []) {
    for (const text of [...element.childNodes].filter((it) => it.nodeType === Node.TEXT_NODE && it.data.includes("`cronclave"))) {
      text.replaceWith(...text.data.split(/`(cronclave[^`]*)`/).map((part, at) => (at % 2 ? make("code", {}, part) : part)));
    }
  }
};

/** Shows a message for a while, with a link if there is one. Earlier messages stay in their places. */
export const said = (text, link) => {
  const [toast, line] = [document.getElementById("toast"), make("div", {}, make("span", {}, worded(text)), link)];
  const remove = () => { if (toast.matches(":hover, :focus-within")) setTimeout(remove, 1_000); else line.remove(); };
  toast.prepend(line);
  setTimeout(remove, link ? 20_000 : Math.max(6_000, 80 * text.length));
};

/** Whether leaving the page would lose typed text or a selection of jobs. */
export const hasInput = () => document.querySelector("#form, #together:not([hidden]), #created output")
  || [...document.querySelectorAll("main form:not([method=get], dialog *) :is(input, textarea)")].some((it) => it.value !== it.defaultValue);

/** Asks a question, with `details` below it. `action` and `keep` are on the buttons. @returns {Promise<boolean>} */
export const asked = (text, action, keep = "Cancel", details = undefined) => new Promise((answer) => {
  const buttons = [make("button", {}, keep), make("button.strong", { value: "yes" }, action)];
  const dialog = make(details ? "dialog.large" : "dialog", { id: "ask", ariaLabel: text },
    make(details ? "h2" : "p", {}, text), details, make("form.row", { method: "dialog" }, ...buttons));
  dialog.onclose = () => {
    dialog.remove();
    answer(dialog.returnValue === "yes");
  };
  document.body.append(dialog);
  dialog.showModal();
});

/**
 * Returns a function that does `work` once typing pauses. `work` can ask whether its input is still the latest.
 * @param {(isLatest: () => boolean) => unknown} work
 */
export const debounced = (work) => {
  let latest;
  return () => {
    clearTimeout(latest);
    const own = setTimeout(() => work(() => latest === own), 250);
    latest = own;
  };
};

/** The entries of a list as people type it, without blanks around them and without empty ones. */
export const entries = (text, separator = ",") => text.split(separator).map((it) => it.trim()).filter(Boolean);

/** The object for entries such as `key=value`. */
export const pairs = (list) => Object.fromEntries(list.map((entry) => {
  const at = entry.indexOf("=");
  if (at < 1) throw new Error(`"${entry}" is not valid: expected key=value`);
  return [entry.slice(0, at).trim(), entry.slice(at + 1).trim()];
}));
