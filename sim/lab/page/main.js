// Connects the player with the views, the controls and the address.
import { readAddress, writeAddress } from "./address.js";
import { $, download, element, notify, setText } from "./dom.js";
import { CHALLENGES, EXPERIMENTS, planOf, REPLAY, TRIALS } from "./experiments.js";
import { count, numbers, SECOND, seconds } from "./format.js";
import { health, quorumOf } from "./health.js";
import { drawInspector, toggleLink } from "./inspector.js";
import { drawEvents, drawLogs, shownEvents } from "./logs.js";
import { Player } from "./player.js";
import "./rehearsal.js";
import { drawResults } from "./results.js";
import { drawStage } from "./stage.js";
import { drawTimeline } from "./timeline.js";

const LISTED = [...EXPERIMENTS, ...CHALLENGES];

let experiment;
/** The plan of the experiment, which the address need not repeat. */
let original;
/** The machine that the reader has selected or changed. Until then the leader is selected. */
let chosen;
let isDrawDue = false;

const player = new Player({
  onFrame: drawSoon,
  onChange: saveAddress,
  onVerdict: pauseAtVerdict,
  onError: (error) => notify($("error"), `Cannot continue: ${error.message}`),
});

function saveAddress() {
  const { run, isPlaying, goal } = player;
  const state = { experiment, plan: run.plan === original ? null : run.plan, at: isPlaying ? null : goal ?? run.now };
  history.replaceState(null, "", writeAddress(state));
  notify($("error"));
}

/** A guided experiment stops at its verdict, unless the reader has taken it over. */
function pauseAtVerdict() {
  if (player.run.plan !== original) return;
  player.play(false);
  $("verdict").scrollIntoView({ block: "nearest" });
}

function showPanel(id) {
  for (const tab of $("tabs").children) {
    tab.ariaPressed = tab.value === id;
    $(tab.value).hidden = tab.value !== id;
  }
  drawSoon();
}

function drawSoon() {
  if (experiment && !isDrawDue) requestAnimationFrame(draw);
  isDrawDue = Boolean(experiment);
}

function select(host) {
  chosen = host;
  drawSoon();
  $("actions").scrollIntoView({ block: "nearest" });
}

function draw() {
  isDrawDue = false;
  const { run, speed, goal, isPlaying } = player;
  const selected = chosen ?? run.leaders.findLast(([, leader]) => leader)?.[1][0] ?? 0;
  const { mood, headline, reason } = health(run);
  $("cluster").dataset.mood = mood;
  $("cluster").ariaBusy = goal !== null;
  setText($("headline"), headline);
  setText($("reason"), reason);
  setText($("play"), isPlaying ? "Pause" : "Play");
  setText($("clock"), `${seconds(run.now)} s`);
  [...$("quorums").rows].forEach((row, at) => { row.ariaCurrent = at + 1 === run.voters.length; });
  drawResults(run, experiment);
  drawStage(run, { speed, selected, onSelect: select, onLink: (...ends) => player.act(toggleLink(player.run, ...ends)) });
  drawTimeline(run, goal ?? run.now);
  drawLogs(run);
  drawEvents(run);
  drawInspector(run, selected, (actions) => {
    chosen = selected;
    player.act(actions);
  });
}

/** Opens a state as `readAddress` returns it. */
async function open(state) {
  const isStill = matchMedia("(prefers-reduced-motion: reduce)").matches;
  await player.open(state.plan ?? state.experiment.plan, state.at, state.at === null && !isStill);
  [experiment, original, chosen] = [state.experiment, state.plan ? null : player.run.plan, undefined];
  notify($("error"));
  document.title = `${experiment.title} · Cronclave lab`;
  setText($("title"), experiment.title);
  setText($("summary"), experiment.summary);
  const next = experiment.isChallenge ? undefined : LISTED[LISTED.indexOf(experiment) + 1];
  const offer = experiment.solution ? { experiment, plan: experiment.solution } : { experiment: next };
  Object.assign($("next"), { hidden: !LISTED.includes(experiment), onclick: () => go(offer) });
  setText($("next"), experiment.solutionLabel ?? "Next");
  $("menu").querySelectorAll("button").forEach((button, at) => {
    button.ariaCurrent = LISTED[at] === experiment;
    if (LISTED[at] === experiment) $("menu").scrollLeft = button.offsetLeft - 60;
  });
  if (experiment.panel) showPanel(experiment.panel);
  $("servers").value = player.run.machines.filter(({ isServer, isUnused }) => isServer && !isUnused).length;
  $("agents").value = player.run.machines.filter(({ isServer }) => !isServer).length;
  $("intro").scrollIntoView({ block: "nearest" });
  drawSoon();
}

async function openAddress() {
  try {
    await open(readAddress(location.hash));
  } catch (error) {
    notify($("error"), `Cannot open this link: ${error.message}`);
    if (player.run) return;
    setText($("headline"), "No cluster is running.");
    setText($("reason"), "Choose an experiment to start one.");
  }
}

/** Opens a state as a new entry of the browser's history. */
function go(state) {
  history.pushState(null, "", writeAddress(state));
  openAddress();
}

const itemOf = (listed) => element("li", {}, element("button", { onclick: () => go({ experiment: listed }) }, listed.title));
$("experiments").append(...EXPERIMENTS.map(itemOf));
$("challenges").append(...CHALLENGES.map(itemOf));
for (const tab of $("tabs").children) tab.onclick = () => showPanel(tab.value);

$("quorums").append(...TRIALS.map((trial, at) => {
  const [servers, quorum] = [at + 1, quorumOf(at + 1)];
  const dots = numbers(servers).map((dot) => element("i", { className: dot < quorum ? "needed" : "" }));
  const onclick = () => go({ experiment: trial });
  const button = element("button", { ariaLabel: `Try ${count(servers, "server")}`, onclick }, "Try");
  const cells = [quorum, servers - quorum, button].map((content) => element("td", {}, content));
  return element("tr", {}, element("th", { scope: "row" }, servers, ...dots), ...cells);
}));

$("servers").append(...numbers(7, 1).map((number) => new Option(number)));
$("agents").append(...numbers(9).map((number) => new Option(number)));
$("size").onchange = () =>
  go({ experiment: EXPERIMENTS[0], plan: planOf({ servers: $("servers").value, agents: $("agents").value }) });

$("play").onclick = () => player.play(!player.isPlaying);
$("step").onclick = () => player.step(shownEvents);
$("rewind").onclick = () => player.seek(0);
$("heal").onclick = () => player.act(["heal all"]);
$("with-jobs").onchange = drawSoon;
$("speed").onchange = () => {
  player.speed = Number($("speed").value);
  drawSoon();
};
$("time").oninput = () => { $("time").dataset.dragged = true; };
$("time").onpointerup = $("time").onblur = () => delete $("time").dataset.dragged;
$("time").onchange = () => {
  delete $("time").dataset.dragged;
  player.seek(Math.round($("time").value * SECOND));
};

$("share").onclick = async () => {
  try {
    await navigator.clipboard.writeText(location.href);
    setText($("share"), "Copied");
    setTimeout(() => setText($("share"), "Copy link"), 2_000);
  } catch {
    // Pages without HTTPS have no clipboard.
    prompt("Link to this run", location.href);
  }
};

const showDialog = (dialog) => {
  if (player.isPlaying) player.play(false);
  dialog.showModal();
};
$("open-rehearsal").onclick = () => showDialog($("rehearsal-dialog"));
$("open-plan").onclick = () => {
  $("plan-text").value = player.run?.plan ?? "";
  notify($("plan-error"));
  showDialog($("plan-dialog"));
};
$("save-plan").onclick = () => download("lab.plan", `${$("plan-text").value}\n`);
$("plan-form").onsubmit = async (event) => {
  event.preventDefault();
  try {
    await open({ experiment: REPLAY, plan: $("plan-text").value, at: null });
    history.pushState(null, "", writeAddress({ experiment, plan: player.run.plan }));
    $("plan-dialog").close();
  } catch (error) {
    notify($("plan-error"), `Cannot run this plan: ${error.message}`);
  }
};

addEventListener("keydown", ({ key, ctrlKey, altKey, metaKey, target }) => {
  if (ctrlKey || altKey || metaKey || target.closest("select") || document.querySelector("dialog[open]")) return;
  const buttons = { p: $("play"), s: $("step"), h: $("heal"), k: $("actions").firstChild };
  (buttons[key.toLowerCase()] ?? $("nodes").children[key - 1])?.click();
});
addEventListener("resize", drawSoon);
addEventListener("hashchange", openAddress);
openAddress();
