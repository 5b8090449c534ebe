// The Raft logs of the servers, and the list of events.
import { $, element, update } from "./dom.js";
import { numbers, seconds, termColour } from "./format.js";

/** Widths in pixels: of an entry, and of the labels on both sides of a log. */
const ENTRY_WIDTH = 20;
const LABELS_WIDTH = 74;

const lastIndex = ({ log }) => log.at(-1)?.[0] ?? -1;

/** The least number of entries that stay visible of a log that is far behind. */
const BEHIND_SHOWN = 6;

/** Draws the ends of all logs. Equal indexes are below each other, except in logs that are far behind. */
export const drawLogs = (run) => {
  if (!$("logs").clientWidth) return;
  const servers = run.machines.filter(({ isServer, isUnused }) => isServer && !isUnused);
  const length = Math.floor(($("logs").clientWidth - LABELS_WIDTH) / ENTRY_WIDTH);
  const newest = Math.max(...servers.map(lastIndex));
  // The view moves by several entries at a time, so that logs are seen to grow.
  const stride = Math.ceil(length / 3);
  const common = Math.ceil((newest + 1 - length) / stride) * stride;
  update($("logs"), servers.length, () => servers.map(() => element("div", { role: "img" })));
  servers.forEach((server, at) => {
    const [row, last, terms] = [$("logs").children[at], lastIndex(server), new Map(server.log)];
    const first = Math.max(0, Math.min(common, last + 1 - BEHIND_SHOWN));
    const committed = run.committed.get(server.identity) ?? -1;
    const entry = (index) => (terms.has(index)
      ? element("i", {
        className: index <= committed ? "committed" : "",
        style: `--tone: ${termColour(terms.get(index))}`,
        title: `Entry ${index}`,
      }, terms.get(index))
      : element("i"));
    row.className = server.isUp ? "log" : "log down";
    row.ariaLabel = `${server.name}: ${last + 1} entries, ${committed + 1} committed`;
    update(row, [server.name, server.log.at(-1), first, length, committed], () => [
      element("b", {}, server.name),
      ...numbers(length, first).map(entry),
      element("span", { className: "quiet" }, last < 0 ? "empty" : `#${last}`),
    ]);
  });
};

/** Returns the events that the reader has chosen to see. */
export const shownEvents = (run) => ($("with-jobs").checked ? run.events : run.clusterEvents);

export const drawEvents = (run) => {
  const events = shownEvents(run);
  update($("events"), [events.length, events[0], events.at(-1)], () => events.toReversed().map(({ at, host, kind, text }) =>
    element("li", { className: kind === "fault" ? "fault" : "" },
      element("span", {}, seconds(at)),
      element("b", {}, kind === "fault" ? "Plan" : run.machines[host]?.name ?? ""),
      element("span", {}, text))));
};
