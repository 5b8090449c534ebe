// Reads the events of the run, and formats them. ../data.rs documents the data.
// The scripts of the page are one function, in the order read.js, draw.js, act.js.

// ---- data ----

const D = JSON.parse(document.getElementById("story").textContent);
const N = D.k.length;
const HOSTS = D.hosts.length;
const PARTS = { U: 1, D: 1, S: 6, F: 1, E: 1, P: 2, C: 2, M: 3, X: 2 };
const ROLES = ["leader", "candidate", "follower", "learner"];
const MESSAGES_MAX = 4000; // drawn at once
const LABELS_MAX = 60; // messages with their label beside them
const NEAR_MAX = 120; // events in the list
const LOOK_BACK_MAX = 2000; // messages that were sent before the window and may arrive in it

const at = new Float64Array(N);
const off = new Int32Array(N);
const every = Int32Array.from({ length: N }, (_, i) => i); // all events
const told = []; // events without messages and without mere changes of an index
const sent = []; // messages
const violations = [];
const asked = []; // requests and answers of clients
const byHost = Array.from({ length: HOSTS }, () => []); // marks of each lane
const spans = Array.from({ length: HOSTS }, () => []); // status of each machine over time
const labelNames = new Map(); // labels of messages, with their number
let start = 0;
let end = 1;

function read() {
  let time = 0;
  let part = 0;
  for (let i = 0; i < N; i++) {
    time += D.t[i];
    at[i] = time;
    off[i] = part;
    const kind = D.k[i];
    const host = D.h[i];
    const isNews = !"UDS".includes(kind) || host < 0 || host >= HOSTS || stand(i, kind, host);
    if (kind === "M") {
      sent.push(i);
      labelNames.set(D.p[part + 1], (labelNames.get(D.p[part + 1]) || 0) + 1);
    } else if (isNews) {
      told.push(i);
    }
    part += PARTS[kind];
    if (kind === "X") violations.push(i);
    if (kind === "C") asked.push(i);
    if (host < 0 || host >= HOSTS) continue;
    if ("UDEP".includes(kind)) byHost[host].push(i);
  }
  start = N ? at[0] : 0;
  end = N ? Math.max(at[N - 1], start + 1000) : 1e6;
  for (const lane of spans) if (lane.length) lane[lane.length - 1].to = end;
}

// Begins a new span in a lane. Returns false if only log indexes have changed: then the span continues.
function stand(i, kind, host) {
  const lane = spans[host];
  const last = lane[lane.length - 1];
  const next = { from: at[i], to: end, kind, first: i, states: [i] };
  if (kind === "S") {
    next.role = D.p[off[i]];
    next.term = D.p[off[i] + 1];
    next.leader = D.p[off[i] + 2];
  }
  if (last && last.kind === kind && kind === "S" && last.role === next.role
    && last.term === next.term && last.leader === next.leader) {
    last.states.push(i);
    return false;
  }
  if (last) last.to = at[i];
  lane.push(next);
  return true;
}

read();

const faults = D.f.map((f) => {
  const touched = new Map();
  for (let j = 4; j + 1 < f.length; j += 2) touched.set(f[j], f[j + 1]);
  const to = f[1] === -1 ? f[0] : f[1] === -2 ? end : f[1];
  const mended = f[3] < 0 ? "" : D.texts[f[3]];
  return { from: f[0], to, once: f[1] === -1, open: f[1] === -2, label: D.texts[f[2]], mended,
    touched };
});

// ---- words ----

const name = (host) => (host < 0 ? "all" : host < HOSTS ? D.hosts[host] : "#" + host);
const text = (n) => D.texts[n];
const seconds = (t) => (t / 1e6).toFixed(6);
// A rehearsal shows times of day. It names the second of the day at which it begins.
const BEGINS = Number(document.querySelector("main").dataset.begins) * 1e6;
function shownTime(t, digits = 6, unit = "") {
  if (Number.isNaN(BEGINS)) return (t / 1e6).toFixed(digits) + unit;
  return new Date((BEGINS + t) / 1e3).toISOString().slice(11, digits ? 23 : 19);
}
const index = (n) => (n < 0 ? "-" : String(n));

function since(us) {
  const sign = us < 0 ? "\u2212" : "+";
  const a = Math.abs(us);
  if (a < 1000) return sign + a.toFixed(0) + " \u00b5s";
  if (a < 1e6) return sign + (a / 1e3).toFixed(a < 1e4 ? 3 : 1) + " ms";
  return sign + (a / 1e6).toFixed(3) + " s";
}

function serverStatus(i) {
  const [role, term, leader] = [D.p[off[i]], D.p[off[i] + 1], D.p[off[i] + 2]];
  if (role === 0) {
    if (leader === D.h[i]) return "leader of term " + term;
    return "leader of term " + term + (leader < 0 ? ", lease over" : ", names " + name(leader));
  }
  if (role === 1) return "asks for votes, term " + term;
  const own = role === 2 ? "follower" : "learner";
  if (leader < 0) return own + " without a leader, term " + term;
  return (role === 2 ? "follows " : "learner of ") + name(leader) + ", term " + term;
}

function say(i) {
  const p = off[i];
  switch (D.k[i]) {
    case "U": return "starts, boot " + D.p[p];
    case "D": return "down: " + text(D.p[p]);
    case "S": return serverStatus(i) + " \u00b7 log " + index(D.p[p + 3]) + ", committed "
      + index(D.p[p + 4]) + ", applied " + index(D.p[p + 5]);
    case "F": return "PLAN " + text(D.p[p]);
    case "M": return text(D.p[p + 1]) + " to " + name(D.p[p])
      + (D.p[p + 2] < 0 ? ", lost" : ", arrives " + since(D.p[p + 2]));
    case "X": return "VIOLATION of " + text(D.p[p]) + ": " + text(D.p[p + 1]);
    default: return text(D.p[p]);
  }
}

// Returns the first position in `list` whose time, by `key`, is not before `t`.
function find(list, t, key) {
  let low = 0;
  let high = list.length;
  while (low < high) {
    const mid = (low + high) >> 1;
    if (key(list[mid]) < t) low = mid + 1;
    else high = mid;
  }
  return low;
}
const timeOf = (i) => at[i];
const findAt = (list, t) => find(list, t, timeOf);

// Returns the span of a machine at `t`.
function spanAt(host, t) {
  const lane = spans[host];
  const next = find(lane, t + 0.5, (s) => s.from);
  return next > 0 ? lane[next - 1] : null;
}
