// The output of an execution as it comes, with a search, links to its lines, and its first error.
import { make } from "./dom.js";
import { followOutput, refresh } from "./fresh.js";
import { Terminal } from "./terminal.js";

const [output, state, find, found, firstError] = ["output", "state", "find", "found", "first-error"].map((id) => document.getElementById(id));

/** Maximum number of matches of a search. */
const FOUND_MAX = 1_000;
/** Words that report an error, and phrases in which they report that there was none. */
const ERROR = /(?:error|exception)s?\b(?![./-]\w)|\b(?:fatal|panic(?:ked)?|traceback|fail(?:ed|ure)?|denied|refused|cannot|can't|could not|unable to|not found|no such|no space|timed out|out of memory|segmentation fault)\b/i;
const NO_ERROR = /\b(?:0|no|without) (?:errors?|fail\w*)|\b(?:errors?|fail\w*)"? ?[=:] ?(?:0|null|none|false)\b/gi;

const scrollTo = (target) => {
  output.scrollTop += target.getBoundingClientRect().top - output.getBoundingClientRect().top - output.clientHeight / 3;
};

let linked;
/** Marks the line that the address names. */
const showLinked = () => {
  linked?.classList.remove("linked");
  linked = /^#L\d+$/.test(location.hash) ? output.querySelector(location.hash) : undefined;
  linked?.classList.add("linked");
  return linked;
};
addEventListener("hashchange", showLinked);
output.addEventListener("click", ({ target, offsetX }) => {
  const isOnNumber = target.dataset.line && offsetX < Number.parseFloat(getComputedStyle(target).paddingLeft);
  if (!isOnNumber) return;
  history.replaceState(null, "", `${location.pathname}#${target.id}`);
  showLinked();
});

/** The text node and the offset in it for a position in a line, which colours may have divided. */
const positionIn = (line, position) => {
  const texts = document.createTreeWalker(line, NodeFilter.SHOW_TEXT);
  let left = position;
  while (texts.nextNode().length < left) left -= texts.currentNode.length;
  return [texts.currentNode, left];
};

let current = 0;
/** Highlights the matches of the search, and returns the current one. */
const search = () => {
  const pattern = new RegExp(find.value.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "gi");
  const ranges = [];
  for (const line of find.value ? output.children : []) {
    for (const match of line.textContent.matchAll(pattern)) {
      if (ranges.length >= FOUND_MAX) break;
      const range = new Range();
      range.setStart(...positionIn(line, match.index));
      range.setEnd(...positionIn(line, match.index + match[0].length));
      ranges.push(range);
    }
  }
  current = (current + ranges.length) % ranges.length || 0;
  found.value = ranges.length ? `${current + 1} of ${ranges.length}${ranges.length >= FOUND_MAX ? "+" : ""}` : find.value && "No match";
  CSS.highlights?.set("found", new Highlight(...ranges)).set("current", new Highlight(...ranges.slice(current, current + 1)));
  return ranges[current];
};
const goToMatch = (number) => {
  current = number;
  const match = search();
  if (match) scrollTo(match);
};
find.addEventListener("input", () => goToMatch(0));
find.addEventListener("keydown", ({ key, shiftKey }) => { if (key === "Enter") goToMatch(current + (shiftKey ? -1 : 1)); });

let [terminal, errorLine] = [];
const dropped = make("p.quiet");
const show = (text) => {
  terminal ??= new Terminal(output);
  const follows = output.scrollTop + output.clientHeight >= output.scrollHeight - 30;
  const lines = terminal.write(text);
  errorLine ??= lines.find((line) => ERROR.test(line.textContent.replace(NO_ERROR, "")));
  if (lines.includes(errorLine)) {
    errorLine.classList.add("erroneous");
    const link = make("a", { href: `${location.pathname}#${errorLine.id}` }, `Line ${errorLine.dataset.line}`);
    firstError.replaceChildren(link, " looks like an error: ", make("samp", {}, errorLine.textContent.slice(0, 300)));
    firstError.hidden = false;
  }
  if (terminal.dropped) output.before(Object.assign(dropped, { textContent: `The first ${terminal.dropped} lines are only in the download.` }));
  if (!linked && showLinked()) scrollTo(linked); else if (follows) output.scrollTop = output.scrollHeight;
  if (find.value) search();
};

if ("open" in output.dataset) {
  const running = "Running. New output appears here.";
  state.textContent = running;
  const hear = {
    open: () => { state.textContent = running; },
    output: ({ text }) => show(text),
    gap: ({ text }) => show(`\n[${text}]\n`),
    // Its node may be back in a moment: it is asked again from where it was.
    broken: ({ text }) => { state.textContent = `Output interrupted: ${text}. Retrying.`; },
    end: ({ outcome, text }) => {
      state.textContent = text ? `Run ended: ${outcome}, ${text}.` : `Run ended: ${outcome}.`;
      refresh();
    },
    down: () => { state.textContent = "No connection to the output. Retrying."; },
  };
  followOutput(`${output.dataset.from}?follow`, ({ name, data }) => hear[name]?.(data && JSON.parse(data)));
} else {
  // If this fails, the plain text in the page stays.
  const answer = await fetch(`${location.pathname}?output`).catch(() => undefined);
  if (answer?.ok) {
    // Of a large output, the first lines are searched for an error before they are removed.
    for (const part of (await answer.text()).match(/(?:[^\n]*\n?){1,10000}/g)) show(part);
    state.textContent = "";
  }
}
