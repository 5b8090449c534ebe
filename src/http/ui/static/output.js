// The output of an execution as it comes, with a search, links to its lines, and its first error.
import { jobPath } from "./api.js";
import { make } from "./dom.js";
import { byId, one } from "./elements.js";
import { followOutput, refresh } from "./fresh.js";
import { Terminal } from "./terminal.js";

const [output, state, firstError, follow, cut] = ["output", "state", "first-error", "follow", "cut"].map(byId);
const [find, found, download] = [one("#find", HTMLInputElement), one("#found", HTMLOutputElement), one("#download", HTMLAnchorElement)];

/** Maximum number of matches of a search. */
const FOUND_MAX = 1_000;
/** Number of characters of a download that are read at most, and of those at its end that are shown. */
const READ_MAX = 100_000_000;
const KEPT = 2_000_000;
/** Words that report an error, and phrases in which they report that there was none. */
const ERROR = /(?:error|exception)s?\b(?![./-]\w)|\b(?:fatal|panic(?:ked)?|traceback|fail(?:ed|ure)?|denied|refused|cannot|can't|could not|unable to|not found|no such|no space|timed out|out of memory|segmentation fault)\b/i;
const NO_ERROR = /\b(?:0|no|without) (?:errors?|fail\w*)|\b(?:errors?|fail\w*)"? ?[=:] ?(?:0|null|none|false)\b/gi;

/** The address of the page that shows this output, and whether the output still grows. */
let [address, isOpen] = ["", false];
/** Ends the requests for an output when another one takes its place. */
let loading = new AbortController();

/** @param {Element | Range} target */
const scrollTo = (target) => {
  setFollows(false);
  output.scrollTop += target.getBoundingClientRect().top - output.getBoundingClientRect().top - output.clientHeight / 3;
};

/** @type {Element | null | undefined} */
let linked;
/** Marks the line that the address names. */
const showLinked = () => {
  linked?.classList.remove("linked");
  linked = /^#L\d+$/.test(location.hash) ? output.querySelector(location.hash) : undefined;
  linked?.classList.add("linked");
  return linked;
};
addEventListener("hashchange", showLinked);
/** Puts a line into the address. @param {Element} line */
const linkTo = (line) => {
  history.replaceState(null, "", `${address}#${line.id}`);
  showLinked();
};
output.addEventListener("click", ({ target, offsetX }) => {
  const isLine = target instanceof HTMLElement && target.dataset.line;
  if (isLine && offsetX < Number.parseFloat(getComputedStyle(target).paddingLeft)) linkTo(target);
});

/**
 * The text node and the offset in it for a position in a line, which colours may have divided.
 * @type {(line: Element, position: number) => [Node, number]}
 */
const positionIn = (line, position) => {
  const texts = document.createTreeWalker(line, NodeFilter.SHOW_TEXT);
  let left = position;
  for (let text = texts.nextNode(); text instanceof Text && text.length < left; text = texts.nextNode()) left -= text.length;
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
/** @param {number} number */
const goToMatch = (number) => {
  current = number;
  const match = search();
  if (match) scrollTo(match);
};
find.addEventListener("input", () => goToMatch(0));
find.addEventListener("keydown", ({ key, shiftKey }) => { if (key === "Enter") goToMatch(current + (shiftKey ? -1 : 1)); });

/** Whether the end of the output stays in sight. Only the user's scrolling changes that. */
let follows = true;
let lastTop = 0;
const toEnd = () => {
  output.scrollTop = output.scrollHeight;
  lastTop = output.scrollTop;
};
/** @param {boolean} value */
const setFollows = (value) => { [follows, follow.hidden] = [value, value || !isOpen]; };
output.addEventListener("scroll", () => {
  if (output.scrollTop + output.clientHeight >= output.scrollHeight - 30) setFollows(true);
  else if (output.scrollTop < lastTop) setFollows(false);
  lastTop = output.scrollTop;
});
follow.addEventListener("click", () => { setFollows(true); toEnd(); output.focus(); });

let fitsWindow = false;
const fit = () => {
  const room = innerHeight - output.getBoundingClientRect().top - scrollY - 24;
  output.style.maxHeight = fitsWindow && room > 180 ? `${room}px` : "";
  if (follows) toEnd();
};
addEventListener("resize", fit);
document.addEventListener("fresh", fit);

/** Lets the output end within the window, if that leaves it enough room. */
export const fitOutput = () => { fitsWindow = true; };

/** @type {Terminal | undefined} */
let terminal;
/** @type {HTMLElement | undefined} */
let errorLine;
const dropped = make("p.quiet");
/** @param {string} text */
const show = (text) => {
  terminal ??= new Terminal(output);
  const lines = terminal.write(text);
  errorLine ??= lines.find((line) => line.id && ERROR.test(line.textContent.replace(NO_ERROR, "")));
  if (errorLine && lines.includes(errorLine)) {
    const line = errorLine;
    errorLine.classList.add("erroneous");
    const link = make("a", { href: `${address}#${errorLine.id}` }, `Line ${errorLine.dataset.line}`);
    link.onclick = (event) => { event.preventDefault(); linkTo(line); scrollTo(line); };
    firstError.replaceChildren(link, " looks like an error: ", make("samp", {}, errorLine.textContent.slice(0, 300)));
    firstError.hidden = false;
  }
  if (terminal.dropped) output.before(Object.assign(dropped, { textContent: `The first ${terminal.dropped} lines are only in the download.` }));
  fit();
  const named = !linked && showLinked();
  if (named) scrollTo(named);
  if (find.value) search();
};

/**
 * Shows a whole output in place of what is shown. Of a large one, the first lines are searched for an error before they are removed.
 * @param {string} text
 */
const showAll = (text, skipped = 0) => {
  [terminal, errorLine, linked, firstError.hidden] = [new Terminal(output, skipped), undefined, undefined, true];
  dropped.remove();
  for (const part of text.match(/(?:[^\n]*\n?){1,10000}/g) ?? []) show(part);
};

/** Shows the end of the download, if it has more than the history. @returns {Promise<boolean>} whether it has. */
const showDownload = async () => {
  const answer = await fetch(download.href, { signal: loading.signal });
  if (!answer.ok || !answer.body || answer.headers.get("x-cronclave-warning")?.includes("is missing")) return false;
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let [text, skipped, length] = ["", 0, 0];
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    [text, length] = [text + part.value, length + part.value.length];
    if (length > READ_MAX) {
      reader.cancel();
      cut.textContent = "This is the end of the output. Its line numbers differ from those of the download, which is too large to count.";
      return false;
    }
    if (text.length < 2 * KEPT) continue;
    const end = text.indexOf("\n", text.length - KEPT) + 1 || text.length - KEPT;
    [skipped, text] = [skipped + text.slice(0, end).split("\n").length - 1, text.slice(end)];
  }
  cut.hidden = true;
  showAll(text, skipped);
  return true;
};

const followRunning = () => {
  const running = "Running. New output appears here.";
  state.textContent = running;
  /** @type {Record<string, (data: { text: string, outcome: string }) => void>} */
  const hear = {
    open: () => { state.textContent = running; },
    output: ({ text }) => show(text),
    gap: ({ text }) => show(`\n[${text}]\n`),
    // Its node may be back in a moment: it is asked again from where it was.
    broken: ({ text }) => { state.textContent = `Output interrupted: ${text}. Retrying.`; },
    end: ({ outcome, text }) => {
      state.textContent = text ? `Run ended: ${outcome}, ${text}.` : `Run ended: ${outcome}.`;
      [isOpen, follow.hidden] = [false, true];
      refresh();
      // A node keeps only the end of a running output, so a page that came late lacks the beginning.
      if (follows) showDownload().catch(() => undefined);
    },
    down: () => { state.textContent = "No connection to the output. Retrying."; },
  };
  followOutput(`${download.href}?follow`, ({ name, data }) => hear[name]?.(data && JSON.parse(data)));
};

/** Shows the output of an ended execution. @param {string} page The address of the execution's own page. */
const showEnded = async (page) => {
  const { signal } = loading;
  try {
    const answer = await fetch(`${page}?output`, { signal });
    if (!answer.ok) throw new Error(answer.statusText);
    const stored = await answer.text();
    cut.hidden = answer.headers.get("x-cronclave-truncated") !== "true";
    const isShown = !cut.hidden && await showDownload().catch(() => false);
    signal.throwIfAborted();
    if (!isShown) showAll(stored);
    state.textContent = "";
  } catch {
    // The plain text that came with the page stays.
    if (!signal.aborted) state.replaceChildren("The output could not be loaded. ", make("button.plain", { onclick: () => showEnded(page) }, "Retry"));
  }
};

const cutText = cut.textContent;
/** Removes the output, and stops loading it. */
export const clearOutput = () => {
  loading.abort();
  loading = new AbortController();
  followOutput();
  setFollows(true);
  showAll("");
  [cut.hidden, cut.textContent, state.textContent] = [true, cutText, "Loading."];
};

/** Shows the output of an execution. @param {DOMStringMap} source Its `job`, `execution` and `address`, and whether it is `open`. */
export const showOutput = async (source) => {
  const { job, execution } = source;
  [address, isOpen] = [source.address ?? "", "open" in source];
  [download.href, download.download] = [`v1/${jobPath(job)}/executions/${execution}/output`, `${job}-${execution}.txt`];
  if (isOpen) followRunning(); else await showEnded(`${jobPath(job)}/runs/${execution}`);
};
