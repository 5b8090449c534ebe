// The picture of the cluster: nodes, links, and messages on their way.
import { $, clearCanvas, element, setText, update } from "./dom.js";
import { numbers, SECOND } from "./format.js";

/** The look of messages, by their labels in the simulator. The last kind takes all others. */
const KINDS = [
  { name: "Log entry", labels: ["append", "snapshot"], colour: "#f6c667", radius: 3.2 },
  { name: "Vote", labels: ["vote", "transfer"], colour: "#d5a8ff", radius: 4 },
  { name: "Job", labels: ["job"], colour: "#8fc0f2", radius: 3.2 },
  { name: "Heartbeat", labels: ["heartbeat"], colour: "#62b89c", radius: 1.5 },
  { name: "Other", labels: [], colour: "#728783", radius: 1.4 },
];

/** The least real time for which a message is drawn. At full speed its true way is shorter than one picture. */
const VISIBLE = 0.45 * SECOND;

/** The most running jobs that a node names. */
const JOBS_SHOWN = 3;

/** Returns the centre of each machine: servers on a ring, and agents beside it, or below it on a phone. */
const layout = (machines, width, height) => {
  const [servers, agents] = [true, false].map((wanted) => machines.filter(({ isServer }) => isServer === wanted));
  const [isWide, lines] = [width > 560, Math.ceil(agents.length / 4)];
  const [across, down] = isWide ? [width - lines * 150, height] : [width, height - lines * 105];
  // A ring with an odd number of servers has none at its lowest point.
  const depth = 1 + (servers.length % 2 ? Math.cos(Math.PI / servers.length) : 1);
  const radiusY = Math.min((down - 100) / depth, 180);
  const radiusX = Math.min(across / 2 - 48, Math.max(radiusY * 1.3, 210));
  return machines.map((machine) => {
    if (machine.isServer) {
      const angle = 2 * Math.PI * servers.indexOf(machine) / servers.length;
      return [across / 2 + radiusX * Math.sin(angle), down / 2 - 12 + radiusY * (1 - depth / 2 - Math.cos(angle))];
    }
    const at = agents.indexOf(machine);
    const [line, share] = [at % lines, (Math.floor(at / lines) + 0.5) / Math.ceil(agents.length / lines)];
    return isWide ? [across + 55 + line * 150, share * (height - 30)] : [share * width, down + 32 + line * 105];
  });
};

/** A link keeps this far from the centres of other nodes, if one of the bends allows it. In pixels. */
const CLEARANCE = 44;
const BENDS = [0, 25, -25, 50, -50, 75, -75];

/** Returns the way between two machines: a function from a share of it, and a distance beside it, to a point. */
const route = (places, from, to) => {
  if (from > to) {
    const back = route(places, to, from);
    return (share, beside = 0) => back(1 - share, -beside);
  }
  const [x, y] = places[from];
  const [dx, dy] = [places[to][0] - x, places[to][1] - y];
  const ways = BENDS.map((bend) => (share, beside = 0) => {
    const aside = (4 * bend * share * (1 - share) + beside) / Math.hypot(dx, dy);
    return [x + dx * share - dy * aside, y + dy * share + dx * aside];
  });
  const others = places.filter((_, host) => host !== from && host !== to);
  const isClear = (point) => others.every((other) => distance(point, other) > CLEARANCE);
  return ways.find((way) => pointsOf(way).every(isClear)) ?? ways[0];
};

const pointsOf = (way) => numbers(25).map((at) => way(at / 24));

const distance = (one, other) => Math.hypot(one[0] - other[0], one[1] - other[1]);

/** The ways between all machines in the present layout. */
let routes;

const offset = (micros) => {
  const size = Math.round(Math.abs(micros) / SECOND);
  const [unit, name] = [[3_600, "h"], [60, "min"]].find(([least]) => size >= least) ?? [1, "s"];
  return `${micros < 0 ? "−" : "+"}${Number((size / unit).toFixed(1))} ${name}`;
};

/** Returns the labels below a node, each with its class. */
const tagsOf = (run, { raft, log, identity, isUnused, disk, clockAhead, level, jobs }) => [
  raft && ["", `term ${raft.term} · #${log.at(-1)?.[0] ?? 0}`],
  identity?.includes("#") && ["", `now ${identity}`],
  run.machines.some((other) => other.level < level) && ["", "new version"],
  !identity && !isUnused && ["fault", "disk wiped"],
  disk && ["fault", `disk ${disk}`],
  Math.abs(clockAhead) >= SECOND && ["fault", `clock ${offset(clockAhead)}`],
  ...jobs.slice(0, JOBS_SHOWN).map((job) => ["job", job]),
  jobs.length > JOBS_SHOWN && ["job", `+${jobs.length - JOBS_SHOWN}`],
].filter(Boolean);

const shape = (tag, attributes) => {
  const created = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) created.setAttribute(name, value);
  return created;
};

const drawNodes = (run, places, selected, onSelect) => {
  update($("nodes"), run.machines.map(({ isServer }) => isServer), () => run.machines.map(({ name, isServer }, host) =>
    element("button", { className: isServer ? "node" : "node agent", onclick: () => onSelect(host) },
      element("b", {}, name), element("small"), element("span", { className: "tags" }))));
  run.machines.forEach((machine, host) => {
    const [node, state, tags] = [$("nodes").children[host], run.stateOf(host), tagsOf(run, machine)];
    [node.style.left, node.style.top] = places[host].map((length) => `${length}px`);
    node.dataset.state = state;
    node.ariaPressed = host === selected;
    setText(node.children[1], state);
    update(node.children[2], tags, () => tags.map(([className, text]) => element("span", { className }, text)));
  });
};

const drawLinks = (run, places, onLink) => {
  const pairs = numbers(places.length).flatMap((other) => numbers(other).map((one) => [one, other]));
  const create = ([one, other]) => {
    const way = routes[one][other];
    const [link, d] = [shape("g", { class: "link" }), `M${pointsOf(way).join("L")}`];
    const cross = shape("path", { class: "cross", d: `M${way(0.5)}m-4-4l8 8m0-8l-8 8` });
    link.append(shape("path", { class: "target", d }), shape("path", { class: "wire", d }), cross);
    link.onclick = () => onLink(one, other);
    return link;
  };
  update($("links"), places, () => {
    routes = places.map((_, from) => places.map((_, to) => route(places, from, to)));
    return pairs.map(create);
  });
  pairs.forEach((pair, at) => {
    const [{ classList }, ends] = [$("links").children[at], pair.map((host) => run.machines[host])];
    const isLeading = pair.includes(run.leader?.[0]);
    classList.toggle("cut", run.isCut(...pair));
    classList.toggle("leading", isLeading && ends.every(({ isUp }) => isUp));
    // Of an agent's links, only that to the leader carries jobs.
    classList.toggle("unused", ends.some(({ isUnused, isServer }) => isUnused || !(isServer || isLeading)));
  });
};

const drawMessages = (pen, run, places, speed) => {
  pen.lineCap = "round";
  for (const { at, from, to, label, arrives } of run.messages) {
    const share = (run.now - at) / Math.max((arrives ?? at) - at, VISIBLE * Math.min(speed, 2));
    // A lost message ends half way.
    if (share > (arrives === null ? 0.5 : 1) || from === to) continue;
    const { colour, radius } = KINDS.find(({ labels }) => labels.includes(label)) ?? KINDS.at(-1);
    const pixel = 1 / distance(places[from], places[to]);
    // Each direction keeps to its side of the link.
    const point = (along) => routes[from][to](along, 4);
    for (const [tail, globalAlpha] of radius > 2 ? [[22, 0.12], [10, 0.25], [0.1, 1]] : [[0.1, 1]]) {
      Object.assign(pen, { strokeStyle: colour, lineWidth: 2 * radius, globalAlpha });
      pen.beginPath();
      pen.moveTo(...point(share - tail * pixel));
      pen.lineTo(...point(share));
      pen.stroke();
    }
  }
};

/** Draws the cluster. `onSelect` gets the machine that is clicked, and `onLink` both ends of a link. */
export const drawStage = (run, { speed, selected, onSelect, onLink }) => {
  $("stage").classList.toggle("crowded", run.machines.length > 7);
  const { pen, width, height } = clearCanvas($("packets"));
  // In a window without width, nodes would coincide and their links have no direction.
  if (!width) return;
  const places = layout(run.machines, width, height);
  drawNodes(run, places, selected, onSelect);
  drawLinks(run, places, onLink);
  drawMessages(pen, run, places, speed);
};

$("legend").append(...KINDS.map(({ name, colour }) => element("li", { style: `--tone: ${colour}` }, name)));
