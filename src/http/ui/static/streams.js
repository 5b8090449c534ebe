// The streams of a server that all tabs of a browser share, since a browser opens no more than six
// connections to a server over HTTP/1.1. It runs as a shared worker, or in the page where there is
// none.
//
// A tab says again and again what it wants to hear: `events`, the address of the events that all
// tabs share, and `output`, that of one output and how far (`at`) it has read. One that is hidden
// wants nothing. `session` changes when it wants the output again from `at` on. It hears
// `{ of, name, data, at }`, where `name` is that of an event, or `open`, or `down` if the stream has
// ended; it begins again by itself.
// @ts-nocheck

/** So many outputs are followed at a time. More take turns. */
const OUTPUTS_MAX = 2;
/** How long a turn lasts, in milliseconds. */
const TURN = 2_000;
/** A tab that says nothing for this long is gone. */
const SILENT_MAX = 35_000;
/** The pause before a stream that was refused is asked for again. */
const PAUSE = 5_000;

const EVENTS = ["run", "started", "late", "overdue", "job", "leader", "no-leader", "member", "voters", "gap", "closed"];
const OUTPUT = ["output", "gap", "broken", "end", "closed"];

/** What each tab wants, by the port on which it is heard. */
const tabs = new Map();
/** The stream of events, while a tab wants it. */
let events;
let refused = 0;
let timer = 0;

const open = (url, names, hear) => {
  const source = new EventSource(url);
  source.onopen = () => hear({ name: "open" });
  // The browser tries again by itself, unless the server has refused the stream.
  source.onerror = () => hear({ name: "down" }, source.readyState === EventSource.CLOSED);
  for (const name of names) {
    source.addEventListener(name, (event) => hear({ name, data: event.data, at: event.lastEventId }));
  }
  return source;
};

const shareEvents = () => {
  const wanted = [...tabs.values()].find((tab) => tab.events)?.events;
  if (!wanted) {
    events?.close();
    events = undefined;
  } else if (!events && Date.now() >= refused) {
    events = open(wanted, EVENTS, (heard, isRefused) => {
      if (isRefused) [events, refused] = [undefined, Date.now() + PAUSE];
      for (const [port, tab] of tabs) if (tab.events) port.postMessage({ of: "events", ...heard });
    });
  }
};

const endOutput = (tab) => {
  tab.source?.close();
  tab.source = undefined;
  tab.last = Date.now();
};

const beginOutput = (port, tab) => {
  const url = new URL(tab.output);
  url.searchParams.set("from", tab.at || "0");
  tab.since = Date.now();
  tab.source = open(url.href, OUTPUT, (heard, isRefused) => {
    if (heard.at) tab.at = heard.at;
    if (isRefused) { endOutput(tab); tab.last += PAUSE; }
    if (heard.name === "end") { endOutput(tab); tab.output = undefined; }
    port.postMessage({ of: "output", session: tab.session, ...heard });
  });
};

/** Those who wait for longest are next. */
const shareOutputs = () => {
  const all = [...tabs].filter(([, tab]) => tab.output);
  const waiting = all.filter(([, tab]) => !tab.source && Date.now() >= tab.last).sort(([, a], [, b]) => a.last - b.last);
  const open = all.filter(([, tab]) => tab.source).sort(([, a], [, b]) => a.since - b.since);
  let free = OUTPUTS_MAX - open.length;
  for (const [port, tab] of waiting) {
    if (free <= 0) {
      const [, first] = open.shift() ?? [];
      if (!first || Date.now() - first.since < TURN) return;
      endOutput(first);
    }
    free -= 1;
    beginOutput(port, tab);
  }
};

const leave = (port) => {
  const tab = tabs.get(port);
  if (tab) endOutput(tab);
  tabs.delete(port);
};

const look = () => {
  for (const [port, tab] of tabs) if (Date.now() - tab.heard > SILENT_MAX) leave(port);
  shareEvents();
  shareOutputs();
  if (tabs.size === 0) { clearInterval(timer); timer = 0; }
};

const hear = (port, wanted) => {
  // Somebody has signed out: the other tabs find out whether they still may look.
  if (wanted.out) {
    setTimeout(() => { for (const other of tabs.keys()) other.postMessage({ of: "events", name: "gap" }); }, 500);
  }
  if (!wanted.events && !wanted.output) {
    leave(port);
  } else {
    const tab = tabs.get(port) ?? {};
    if (tab.session !== wanted.session) {
      endOutput(tab);
      Object.assign(tab, { output: wanted.output, at: wanted.at, session: wanted.session, last: 0 });
    }
    Object.assign(tab, { events: wanted.events, heard: Date.now() });
    // A tab that comes later has missed the beginning.
    if (!tabs.has(port) && events?.readyState === EventSource.OPEN) port.postMessage({ of: "events", name: "open" });
    tabs.set(port, tab);
    timer ||= setInterval(look, 500);
  }
  look();
};

/** Serves the tab at the other end of a port. */
export const connect = (port) => { port.onmessage = (event) => hear(port, event.data); };

if ("SharedWorkerGlobalScope" in globalThis) globalThis.onconnect = (event) => connect(event.ports[0]);
