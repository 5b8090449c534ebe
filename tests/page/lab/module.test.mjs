// The module of the lab, without a browser: it runs as the native simulator does, and as the experiments say.
//
// SEEDS="1 2 3" compares these seeds in full, which needs optimised builds.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { CHALLENGES, EXPERIMENTS, planOf, TRIALS } from "../../../sim/lab/page/experiments.js";
import { SECOND } from "../../../sim/lab/page/format.js";
import { health } from "../../../sim/lab/page/health.js";
import { Run } from "../../../sim/lab/page/run.js";
import { verdictOf } from "../../../sim/lab/page/score.js";
import { instantiate } from "../../../sim/lab/page/simulator.js";
import { folder, hashIn, native, replay } from "./builds.mjs";

const bytes = execFileSync("xz", ["-dc", `${folder}/lab.wasm.xz`], { maxBuffer: 2 ** 27 });
const ask = await instantiate(await WebAssembly.compile(bytes));

const reach = async (run, seconds = 1e6, pace = "skip") => {
  while (!run.verdict && run.now < seconds * SECOND) await run.advance(seconds * SECOND, pace);
  return run;
};

const said = (run) => `${health(run).headline} ${health(run).reason}`;

/** Returns the beginning of a plan, or all of a shorter one. */
const shorten = (plan, seconds) => {
  const lines = plan.split("\n");
  const early = lines.filter((line) => !(line.match(/^t=(\S+)/)?.[1] >= seconds));
  return early.length === lines.length ? plan : [...early, `t=${seconds} end`].join("\n");
};

test("a seed has the native plan, and its first 20 seconds have the native hash", async () => {
  const [here, there] = [await Run.open(ask, "12"), native("plan", "12")];
  assert.equal(here.plan, (await Run.open(ask, there)).plan);
  const { verdict } = await reach(await Run.open(ask, shorten(here.plan, 20), true));
  assert.equal(verdict.hash, hashIn(replay(shorten(there, 20), "--traced")));
});

for (const seed of process.env.SEEDS?.match(/\d+/g) ?? []) {
  test(`seed ${seed} has the native hash`, async () => {
    const { verdict } = await reach(await Run.open(ask, seed, true));
    assert.equal(verdict.hash, hashIn(native("run", seed, "--traced")));
  });
}

test("faults that are added during a run give the same run as their plan", async () => {
  const run = await Run.open(ask, "plan 1\nsnapshot-kb 2\nt=6 restart n1\nt=8 end", true);
  // Gossip has a timer at each full second, so the first step ties with other events.
  for (const [at, action] of [[1.9995, "crash n1 keep=torn"], [3, "wipe n1"], [4, "clock n2 jump=60000"], [4, "cut n2 n4"]]) {
    await reach(run, at, "step");
    await run.act([action]);
  }
  const { verdict, plan } = await reach(run);
  assert.match(plan, /t=2.000 crash n1.*t=4.002 cut n2 n4\nt=6.000 restart n1/s);
  assert.deepEqual([verdict.hash, verdict.violations], [hashIn(replay(plan, "--traced")), []]);
});

test("a lone server may follow a clock that is put forward, and a wiped one has lost its quorum", async () => {
  const run = await reach(await Run.open(ask, planOf({ servers: 1, agents: 1 })), 2);
  await run.act(["clock n1 jump=20000"]);
  assert.equal((await reach(run, 9)).verdict, null);
  await run.act(["isolate n2 both"]);
  assert.match(said(run), /reaches no agent/);
  await run.act(["wipe n1"]);
  assert.match(said(run), /n1 has lost its data. The quorum cannot return/);
});

test("wrong plans and actions are rejected with their cause, and change nothing", async () => {
  const run = await Run.open(ask, "\ufeffplan 1\r\nservers 1\r\nt=1 end\r\n");
  await assert.rejects(Run.open(ask, "plan 1\nservers 8\nt=1 end"), /servers: 1 to 7/);
  await assert.rejects(Run.open(ask, "plan 1\nclients 1000000000\nt=1 end"), /at most 1000$/);
  await assert.rejects(run.act(["kill n1", "kill n9"]), /there is no machine n9/);
  assert.ok((await reach(run, 0.5)).machines[0].isUp);
  await assert.rejects((await reach(run, 1)).act(["kill n1"]), /the plan has ended/);
});

test("the same faults make a job run twice with the planted bug, and not without it", async () => {
  const [real, planted] = CHALLENGES.map(({ solution }) => solution);
  assert.match(verdictOf(await reach(await Run.open(ask, planted), 30)).text, /started twice: on n4 at .* and on n4 at/);
  assert.match(verdictOf(await reach(await Run.open(ask, real), 30)).text, /none ran twice/);
});

/** For each experiment: what its status, followed by its events, says at some seconds. */
const PROMISES = {
  free: { 3: /^5 of 5 answer: a quorum. Can lose 2 more/ },
  "leader-dies": { 6: /^2 of 3 .* leads term/, 13: /^3 of 3/ },
  partition: { 7: /^3 of 5 .* are cut off. n\d leads/, 17: /^5 of 5.*its log drops the entries/s },
  "no-quorum": { 9: /^1 of 3 answers: no quorum/, 17: /^2 of 3 .* leads term/ },
  "two-lost": { 7: /^3 of 5 .* leads term/, 19: /^5 of 5.*voters: n., n., n., n8, n9/s },
  "old-disk": { 15: /^3 of 3.*is an older copy.*it is a new node/s },
  clock: { 8: /clock of this leader differs.*no longer the leader/s },
  "full-disk": { 7: /cannot write to its disk.*no longer the leader/s, 15: /^3 of 3.*has space again/s },
  upgrade: { 22: /^3 of 3.*(restart n.*){5}the cluster has level/s },
  four: { 8: /^3 of 4 .* Can lose no more/, 10: /no quorum/, 17: /^4 of 4/, 19: /no quorum.* cut off/ },
  frozen: { 7: /is frozen. n\d leads/, 13: /resume.*no longer the leader/s },
  "agent-dies": { 19: /execution .* lost/ },
  "quorum-2": { 5: /no quorum/, 11: /^2 of 2 .* leads term/ },
  "quorum-5": { 11: /^3 of 5 .* leads term/, 13: /no quorum/, 19: /^3 of 5 .* leads term/ },
};

for (const { id, title, plan } of [...EXPERIMENTS, TRIALS[1], TRIALS[4]]) {
  test(`the experiment "${title}" does what it says`, async () => {
    const run = await Run.open(ask, plan);
    for (const [at, promise] of Object.entries(PROMISES[id])) {
      assert.equal((await reach(run, at)).verdict, null);
      assert.match([said(run), ...run.clusterEvents.map(({ text }) => text)].join("\n"), promise);
    }
    if (id === "free") return;
    await reach(run, run.steps.at(-1).at / SECOND + 4);
    while (run.verdictAt && !run.verdict) await reach(run, run.verdictAt / SECOND);
    assert.match(verdictOf(run).text, /^Of \d+ runs due, .*none ran twice/);
  });
}
