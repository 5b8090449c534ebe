// The buttons that break and repair the selected node.
import { $, element, setText, update } from "./dom.js";
import { SECOND } from "./format.js";

/** Returns the actions that cut a link in both directions, or repair it. */
export const toggleLink = (run, one, other) => {
  const [verb, a, b] = [run.isCut(one, other) ? "mend" : "cut", run.machines[one].name, run.machines[other].name];
  return [`${verb} ${a} ${b}`, `${verb} ${b} ${a}`];
};

const fault = (label, action, isPossible = true) => ({ label, action, isPossible, className: "" });
const repair = (label, action) => ({ ...fault(label, action), className: "repairs" });

/** A fault and its repair share one button, which therefore keeps the focus. */
const buttonsOf = (run, { name, isUp, isUnused, isPaused, identity, cut, disk, clockAhead }) => [
  isUp ? fault("Kill", `crash ${name} keep=none`) : repair(isUnused ? "Start" : "Restart", `restart ${name}`),
  isPaused ? repair("Resume", `resume ${name}`) : fault("Freeze", `pause ${name}`, isUp),
  cut.length && cut.length === run.machines.length - 1
    ? repair("Reconnect", `rejoin ${name}`)
    : fault("Cut all links", `isolate ${name} both`, run.machines.length > 1),
  Math.abs(clockAhead) >= SECOND && !isPaused
    ? repair("Correct clock", `clock ${name} well`)
    : fault("Clock +1 hour", `clock ${name} jump=3600000`, !isPaused),
  disk ? repair("Repair disk", `disk ${name} well`) : fault("Fill disk", `disk ${name} full`),
  fault("Wipe disk", `wipe ${name}`, Boolean(identity)),
];

/** Shows the buttons for the machine `host`. They give their actions to `act`. */
export const drawInspector = (run, host, act) => {
  const machine = run.machines[host];
  const [buttons, isOver] = [buttonsOf(run, machine), Boolean(run.verdict) || run.now >= run.end];
  const state = run.stateOf(host).replace("agent", "up");
  setText($("node-title"), `${machine.isServer ? "Server" : "Agent"} ${machine.name} · ${state}`);
  update($("actions"), buttons.length, () => buttons.map(() => element("button")));
  buttons.forEach(({ label, action, isPossible, className }, at) => {
    const properties = { className, disabled: isOver || !isPossible, onclick: () => act([action]) };
    setText(Object.assign($("actions").children[at], properties), label);
  });
  update($("cuts"), run.machines.length, () => [
    element("span", { className: "quiet", hidden: run.machines.length < 2 }, "Cut link to"),
    ...run.machines.map(({ name }) => element("button", { ariaLabel: `Cut the link to ${name}` }, name)),
  ]);
  $("cuts").querySelectorAll("button").forEach((button, other) => Object.assign(button, {
    hidden: other === host,
    disabled: isOver,
    ariaPressed: run.isCut(host, other),
    onclick: () => act(toggleLink(run, host, other)),
  }));
  $("heal").disabled = isOver;
};
