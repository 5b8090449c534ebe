// Keeps a screen fresh. Where that fails, it says how old the screen is, and why.
// @ts-nocheck
import { markCommands } from "./dom.js";
import { morph } from "./morph.js";
import { onRelease, rested, steadily } from "./steady.js";
import { connect } from "./streams.js";
import { localize, told } from "./times.js";

/** How often a screen is renewed without an event, and how soon after a failure, in milliseconds. */
const EVERY = 10_000;
const AGAIN = 2_000;
/** How long the server may take to answer. */
const PATIENCE = 8_000;
/** Events of a busy cluster come together. */
const GATHERED = 700;

/** When what is shown was read. */
let read = new Date();
/** Why it cannot be renewed, if it cannot. */
let trouble;
let busy = false;
let again = false;
let waiting = 0;
let cost = 0;

const age = (since) => {
  const secs = Math.max(0, Math.round((Date.now() - since) / 1_000));
  if (secs < 60) return `${secs} s`;
  return secs < 3_600 ? `${Math.floor(secs / 60)} min` : `${Math.floor(secs / 3_600)} h ${Math.floor(secs / 60) % 60} min`;
};

const showTrouble = () => {
  document.body.classList.toggle("stale", trouble !== undefined);
  const place = document.getElementById("stale");
  place.hidden = !trouble;
  if (!trouble) return;
  // Only what has changed is written, since a screen reader reads it out.
  const why = document.getElementById("stale-why");
  if (why.textContent !== trouble.text) why.textContent = trouble.text;
  document.getElementById("stale-age").textContent = `Last updated: ${told(read)}, ${age(read)} ago.`;
  document.getElementById("sign-in").hidden = !trouble.isSignedOut;
};

/** Why the server does not show the screen, from its answer. */
const reason = (status, answer) => {
  const text = answer.querySelector("main p")?.textContent ?? "";
  if (status === 401) return { text: "You are signed out. What you have typed is kept.", isSignedOut: true };
  return { text: `The server cannot show this page any more: ${text} (${status}).` };
};

/** Puts the content of `next` into a part of the screen. The rows in `held` keep their positions. */
export const update = (part, next, held) => {
  localize(next);
  markCommands(next);
  morph(part, next, held);
};

/** Puts what has changed in its place. */
const replace = (fresh, held) => {
  for (const part of document.querySelectorAll("[data-live]")) {
    const next = fresh.getElementById(part.id);
    if (next) update(part, next, held);
  }
  document.title = fresh.title;
  document.dispatchEvent(new CustomEvent("fresh", { detail: fresh }));
};

/** The address without its fragment, and the one whose content is shown. */
const address = () => location.pathname + location.search;
let shownAddress = address();

/** Gets the screen again. */
export const refresh = async () => {
  if (busy) { again = true; return; }
  busy = true;
  const [begun, asked] = [new Date(), address()];
  let fresh;
  try {
    const answer = await fetch(location.href, { headers: { accept: "text/html" }, signal: AbortSignal.timeout(PATIENCE) });
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    // A proxy may answer for a server that is gone.
    if (answer.ok && page.getElementById("who")) [read, trouble, fresh] = [begun, undefined, page];
    else trouble = reason(answer.status, page);
  } catch {
    trouble = { text: "The server does not answer. Retrying." };
  }
  cost = Date.now() - begun;
  // The user has asked for another list, so no row has to stay.
  const isOther = asked !== shownAddress;
  if (!isOther) await rested();
  busy = false;
  if (asked !== address()) { refresh(); return; }
  if (again) { again = false; soon(); }
  if (fresh) shownAddress = asked;
  steadily((held) => {
    if (fresh) replace(fresh, isOther ? [] : held);
    showTrouble();
  });
};

/** Gets the screen again in a moment: one that takes long to make is asked for less often. */
export const soon = () => {
  if (waiting || document.hidden) return;
  waiting = setTimeout(() => { waiting = 0; refresh(); }, Math.max(GATHERED, Math.min(10 * cost, EVERY)));
};

/** What this tab wants to hear. See streams.js. */
const wanted = { events: new URL("v1/events", document.baseURI).href, output: undefined, at: undefined, session: 0 };
let hearOutput;
let port;

const say = () => port.postMessage(document.hidden ? {} : wanted);

const hear = ({ data: { of, ...heard } }) => {
  if (of === "output") {
    // What was sent before this tab was hidden comes again.
    if (heard.session !== wanted.session) return;
    if (heard.at) wanted.at = heard.at;
    if (heard.name === "end") wanted.output = undefined;
    hearOutput?.(heard);
  } else if (heard.name === "down" || heard.name === "closed") {
    refresh();
  } else {
    soon();
  }
};

const join = (to) => {
  port = to;
  port.onmessage = hear;
  say();
};

const joinHere = () => {
  const { port1, port2 } = new MessageChannel();
  connect(port1);
  join(port2);
};

/**
 * Follows the output at an address from its beginning, or none without an address.
 * @param {string} [path]
 * @param {(event: { name: string, data?: string }) => void} [listen]
 */
export const followOutput = (path, listen) => {
  [wanted.output, wanted.at, hearOutput] = [path && new URL(path, document.baseURI).href, undefined, listen];
  wanted.session += 1;
  say();
};

/** Keeps the screen fresh from here on. */
const begin = () => {
  if (globalThis.SharedWorker) {
    const worker = new SharedWorker(new URL("./streams.js", import.meta.url), { type: "module" });
    // Some browsers have no modules there.
    worker.onerror = joinHere;
    join(worker.port);
  } else {
    joinHere();
  }
  const changed = () => {
    wanted.session += 1;
    say();
    soon();
  };
  document.addEventListener("visibilitychange", changed);
  addEventListener("pageshow", (event) => { if (event.persisted) changed(); });
  addEventListener("pagehide", () => port.postMessage({}));
  onRelease(soon);
  document.getElementById("out").addEventListener("submit", () => port.postMessage({ out: true }));
  setInterval(() => { say(); soon(); }, EVERY);
  setInterval(() => {
    if (!trouble) return;
    steadily(showTrouble);
    soon();
  }, AGAIN);
};
begin();
