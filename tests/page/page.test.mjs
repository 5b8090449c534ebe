// The page of three real servers, tried in Chromium as people use it.
//
// SHOTS=DIR stores a picture of each screen there, at the width of a desk, a tablet and a phone.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";

import { button, confirm, inspect, launch, picture, readYaml, tidy, user, visit, writeYaml } from "./browser.mjs";
import { Cluster, PROVIDER, until } from "./cluster.mjs";
import { fill, TICKS } from "./jobs.mjs";
import { start } from "./provider.mjs";

let cluster, browser, context, server;

before(async () => {
  cluster = await Cluster.start();
  await fill(cluster);
  browser = await launch();
  context = await user(browser);
  // A server that does not lead, as most people reach one.
  const leader = await cluster.leader();
  server = ["s1", "s2", "s3"].find((name) => name !== leader);
}, { timeout: 90_000 });
after(async () => { await browser?.close(); cluster?.stop(); });
afterEach(() => tidy(context));

const open = (path, within = context) => visit(within, cluster.url(server, path));
const text = (page, selector) => page.locator(selector).innerText();
const review = (page) => button(page, "Review and save").click();
const save = async (page) => { await review(page); await confirm(page, "Save"); };

const screens = async () => {
  const newest = async (job) => {
    const rows = await cluster.call(server, "GET", `v1/jobs/${job}/executions`);
    return `jobs/${job}/runs/${rows[0].id}`;
  };
  return {
    now: "", jobs: "jobs", job: "jobs/backup", failed: "jobs/import-orders", run: await newest("rebuild-index"),
    hostile: "jobs/hostile", "hostile-run": await newest("hostile"), new: "new", edit: "jobs/backup/edit",
    versions: "jobs/backup/versions", audit: "audit", month: "month", hour: "runs", node: "nodes/worker",
    history: "history", durations: "history?job=backup&since=5m", timeline: "timeline", workflows: "workflows", cluster: "cluster", settings: "settings",
  };
};

test("every screen fits a desk, a tablet and a phone, and a screen reader finds its way", async () => {
  for (const [name, path] of Object.entries(await screens())) {
    const page = await open(path);
    assert.match(await page.title(), / - Cronclave$/);
    const loaded = await page.evaluate(() => performance.getEntries().filter((it) => it.encodedBodySize && it.initiatorType !== "fetch").map((it) => it.toJSON()));
    assert.equal(loaded.filter((it) => it.name.includes("/page.js")).length, 1, `${name} runs its script so often`);
    const size = loaded.reduce((sum, it) => sum + it.encodedBodySize, 0);
    assert.ok(size < 100_000, `${name} has ${size} bytes with its scripts and styles`);
    await inspect(page, `${name}-desk`);
    await page.setViewportSize({ width: 768, height: 1_024 });
    await picture(page, `${name}-tablet`);
    await page.setViewportSize({ width: 390, height: 844 });
    await page.emulateMedia({ colorScheme: "dark" });
    await inspect(page, `${name}-phone`);
    const last = await page.locator("#screens a").last().boundingBox();
    assert.ok(last.x + last.width <= 390, "the last tab is out of sight");
    await page.close();
  }
});

test("what runs and what went wrong is there, and comes by itself", async () => {
  // The run that the other tests look at has ended by now on a slow machine.
  await cluster.call("s1", "POST", "v1/jobs/rebuild-index/run");
  const page = await open("");
  assert.match(await text(page, "#cluster-state"), /3 of 3 servers answer\.\s+Can lose 1 more server\./);
  await page.locator("#running", { hasText: "rebuild-index" }).waitFor();
  assert.match(await text(page, "#problems"), /import-orders[^]*exit code 3/);
  assert.match(await text(page, "#due"), /rotate-logs/);
  await cluster.job("late-comer", "sleep 30", { tags: { zone: "south:1" } });
  await cluster.call("s1", "POST", "v1/jobs/late-comer/run");
  const row = page.locator("#running tr", { hasText: "late-comer" });
  await row.getByRole("button", { name: "Cancel" }).click();
  await confirm(page, "Cancel run");
  await row.waitFor({ state: "detached" });
  assert.equal((await cluster.call(server, "GET", "v1/jobs/late-comer/executions"))[0].outcome, "cancelled");
});

test("jobs are found, sorted, paused and deleted together, and come back", async () => {
  for (const n of [1, 2, 3]) await cluster.job(`old-${n}`, "true", { metadata: { team: "old" } });
  const page = await open("jobs");
  await page.getByLabel("Search").fill("old-");
  await page.getByText(/^3 of \d+ jobs/).waitFor();
  await page.getByRole("columnheader", { name: "Job" }).getByRole("link").click();
  await page.waitForURL("**/jobs?*DESC");
  assert.deepEqual(await page.locator("#rows th a").allInnerTexts(), ["old-3", "old-2", "old-1"]);
  await page.getByLabel("Select all shown").check();
  await button(page, "Pause").click();
  await button(page.locator("#pause"), "Pause").click();
  await page.locator("#rows .mark-paused").nth(2).waitFor();
  await page.getByLabel("Select all shown").check();
  await page.getByRole("button", { name: "Delete" }).click();
  await confirm(page, "Delete");
  await page.getByText("Deleted 3 jobs").waitFor();
  const left = async () => (await cluster.call(server, "GET", "v1/jobs?metadata[team]=old")).length;
  assert.equal(await left(), 0);
  await page.getByRole("button", { name: "Undo" }).click();
  await confirm(page, "Undo");
  await until("the jobs are back", async () => await left() === 3);
  // Their pauses come back with them.
  await page.locator("#rows .mark-paused").nth(2).waitFor();
  await page.getByLabel("Select all shown").check();
  await button(page, "Resume").click();
  await page.getByText("Resumed 3 jobs").waitFor();
});

test("a job is written in the form, with its next runs while one types", async () => {
  const page = await open("new");
  await page.getByLabel("Name", { exact: true }).fill("Weekly Report");
  await page.getByLabel("Schedule", { exact: true }).fill("0 99 * * *");
  await page.locator("#preview", { hasText: "99" }).waitFor();
  await page.getByLabel("Schedule", { exact: true }).fill("30 6 * * MON");
  await page.locator("#preview", { hasText: "at 06:30 every Monday" }).waitFor();
  assert.equal(await page.locator("#preview li").count(), 5);
  await page.getByLabel("Command", { exact: true }).fill("echo $((6 * 7)) '<b>'");
  await review(page);
  await page.locator("#error", { hasText: "illegal character" }).waitFor();
  assert.equal(await page.getByLabel("Name", { exact: true }).getAttribute("aria-invalid"), "true");
  await page.getByLabel("Name", { exact: true }).fill("weekly-report");
  await save(page);
  await page.waitForURL("**/jobs/weekly-report");
  await page.getByRole("button", { name: "Run now" }).click();
  await button(page, "Start run").click();
  await page.locator("#past tr", { hasText: "succeeded" }).getByRole("link").click();
  await page.locator("#output", { hasText: "42 <b>" }).waitFor();
  await page.goto(cluster.url(server, "jobs/weekly-report/edit"));
  await button(page, "YAML").click();
  await writeYaml(page, (await readYaml(page)).replace("30 6 * * MON", "0 7 * * FRI"));
  await save(page);
  await page.waitForURL("**/jobs/weekly-report");
  await page.getByText("at 07:00 every Friday").waitFor();
  await page.getByRole("button", { name: "Delete" }).click();
  await confirm(page, "Delete");
  await page.waitForURL("**/jobs");
});

test("a job that sends a request is written in the form, with a secret in it", async () => {
  const page = await open("settings");
  const form = page.locator("form", { hasText: "Secret" });
  await form.getByLabel("Name", { exact: true }).fill("hook");
  await form.getByLabel("Secret", { exact: true }).fill("hunter2");
  await form.getByRole("button", { name: "Save" }).click();
  await page.locator("#secrets li", { hasText: "hook" }).waitFor();
  await page.goto(cluster.url(server, "new"));
  await page.getByLabel("Name", { exact: true }).fill("hook");
  await page.getByLabel("Schedule", { exact: true }).fill("@manually");
  await page.getByLabel(/^Action/).selectOption("http");
  await page.getByLabel("Command", { exact: true }).waitFor({ state: "hidden" });
  await page.getByLabel("URL", { exact: true }).fill("example.com");
  await review(page);
  await page.locator("#error", { hasText: "url" }).waitFor();
  await page.getByLabel("URL", { exact: true }).fill(cluster.url(server, "health?${secret:hook}"));
  await page.getByLabel("Headers").fill("X-Key: ${secret:hook}");
  await save(page);
  await page.waitForURL("**/jobs/hook");
  const { executions: [row] } = await cluster.run("hook");
  assert.deepEqual([row.success, /healthy/.test(row.output)], [true, true], JSON.stringify(row));
  await page.goto(cluster.url(server, "jobs/hook/edit"));
  assert.equal(await page.getByLabel("Headers (one per line)").inputValue(), "X-Key: ${secret:hook}");
});

test("a job that sends a message is written in the form", async () => {
  const page = await open("new");
  await page.getByLabel("Name", { exact: true }).fill("tell");
  await page.getByLabel("Schedule", { exact: true }).fill("@manually");
  await page.getByLabel("Timeout", { exact: true }).fill("1m");
  await page.getByLabel(/^Action/).selectOption("nats");
  assert.equal(await page.getByLabel("Timeout", { exact: true }).inputValue(), "1m");
  await page.getByLabel("Timeout", { exact: true }).fill("");
  const url = page.getByLabel("URL", { exact: true });
  await url.fill("http://127.0.0.1:1");
  await page.getByLabel("Subject", { exact: true }).fill("orders");
  await page.getByLabel(/^Message/).fill("two\nlines");
  await review(page);
  await page.locator("#error", { hasText: "nats://" }).waitFor();
  assert.equal(await url.getAttribute("aria-invalid"), "true");
  await url.fill("nats://127.0.0.1:1");
  await page.getByLabel("Also send output to").fill("log\nfiles log_dir=/srv/log forward=true\n");
  await save(page);
  await page.waitForURL("**/jobs/tell");
  const job = await cluster.call(server, "GET", "v1/jobs/tell");
  const config = { url: "nats://127.0.0.1:1", subject: "orders", message: "two\nlines" };
  assert.deepEqual(job.executor_config, config);
  assert.deepEqual(job.processors, { log: {}, files: { log_dir: "/srv/log", forward: "true" } });
  await page.goto(cluster.url(server, "jobs/tell/edit"));
  assert.equal(await page.getByLabel(/^Message/).inputValue(), "two\nlines");
  assert.match(await page.getByLabel("Also send output to").inputValue(), /^files forward=true log_dir/m);
  await page.getByLabel(/^Action/).selectOption("docker");
  await page.getByLabel(/Command in the container/).waitFor();
  await page.getByLabel(/^Action/).selectOption("nats");
  assert.equal(await page.getByLabel("Subject", { exact: true }).inputValue(), "orders");
  await page.getByText("More settings").click();
  await page.getByLabel("User name", { exact: true }).fill("cron");
  await save(page);
  await page.waitForURL("**/jobs/tell");
  const changed = await cluster.call(server, "GET", "v1/jobs/tell");
  assert.deepEqual(changed.executor_config, { ...config, userName: "cron" });
});

test("a job has versions that can be put back, and runs once with other settings", async () => {
  await cluster.job("greet", "echo hello", { schedule: "@daily" });
  await cluster.job("greet", "echo good day", { schedule: "@hourly" });
  const page = await open("jobs/greet/versions");
  await page.locator(".diff .gone", { hasText: "@daily" }).waitFor();
  await page.locator(".diff .new", { hasText: "good day" }).first().waitFor();
  await page.getByRole("button", { name: "Restore this version" }).click();
  await page.locator("#ask del", { hasText: "good day" }).waitFor();
  assert.equal((await cluster.call(server, "GET", "v1/jobs/greet")).schedule, "@hourly");
  await confirm(page, "Restore");
  await page.waitForURL("**/jobs/greet");
  await page.getByText("@daily").first().waitFor();
  await button(page, "Run now").click();
  await page.getByText("Settings for one run").click();
  await page.getByLabel("command", { exact: true }).fill("echo $LAND | tr a-z A-Z");
  await page.getByLabel("env", { exact: true }).fill("LAND=austria");
  await page.getByRole("button", { name: "Start run" }).click();
  await until("it has run so", async () => {
    const [row] = await cluster.call(server, "GET", "v1/jobs/greet/executions");
    return row.output === "AUSTRIA\n";
  });
  assert.equal((await cluster.call(server, "GET", "v1/jobs/greet")).executor_config.command, "echo hello");
});

test("a job says why it did not run, in the time of the browser", async () => {
  const page = await open("jobs/backup");
  await page.getByLabel("Time", { exact: true }).fill("2098-07-01T02:30:00");
  await page.getByRole("button", { name: "Explain" }).click();
  await page.getByText("it will be due at that time").waitFor();
  assert.equal(await page.getByLabel("Time", { exact: true }).inputValue(), "2098-07-01T02:30");
});

test("limits, calendars, pauses and the time zone are set", async () => {
  const page = await open("settings");
  await page.getByLabel("Jobs with the label").fill("team=shop");
  await page.getByLabel("Maximum concurrent runs").fill("2");
  await page.locator("form", { hasText: "Jobs with the label" }).getByRole("button").click();
  await confirm(page, "Save");
  await page.locator("#limits tr", { hasText: "team=shop" }).waitFor();
  await page.getByPlaceholder("holidays").fill("holidays");
  await page.getByLabel("Days", { exact: true }).fill("12-25, 12-26");
  await page.locator("form", { hasText: "Days" }).getByRole("button").click();
  await confirm(page, "Save");
  await page.locator("#calendars li", { hasText: "12-25, 12-26" }).waitFor();
  await cluster.job("payroll", "true", { schedule: "@daily", calendars: ["holidays"] });
  await page.getByLabel("Days", { exact: true }).fill("SUN");
  await page.keyboard.press("Enter");
  await page.locator("#ask tr", { hasText: "payroll" }).locator("del").first().waitFor();
  await confirm(page, "Cancel");
  assert.deepEqual(await cluster.call(server, "GET", "v1/calendars"), { holidays: ["12-25", "12-26"] });
  await button(page, "Pause jobs").click();
  await page.getByLabel("Only this label").fill("team=shop");
  await page.getByLabel("Until a time").check();
  await page.getByLabel("End", { exact: true }).fill(`${new Date(Date.now() + 2 * 86_400_000).toISOString().slice(0, 10)}T06:00`);
  await page.locator("#pause .plan", { hasText: "Affects 2 jobs" }).waitFor();
  await button(page, "Pause").click();
  await page.locator("#notices", { hasText: /team=shop are paused until .*06:00/ }).waitFor();
  await button(page.locator("#pauses"), "Resume").click();
  await page.getByText("Nothing is paused").waitFor();
  await page.getByLabel("Default time zone").fill("Europe/Vienna");
  await page.locator("form", { hasText: "Default time zone" }).getByRole("button").click();
  await confirm(page, "Save");
  await until("the zone is set", async () => (await cluster.call(server, "GET", "v1/timezone")).timezone === "Europe/Vienna");
});

/**
 * Presses "Make leader" until a server leads, at most three times. A leader refuses a server that has not answered it
 * yet, and another one can win the election. A server that leads already has no button.
 */
const makeLeader = async (page, name) => {
  const press = page.locator("tr", { hasText: name }).getByRole("button", { name: "Make leader" });
  const leads = page.locator("#who", { hasText: `Leader: ${name}` });
  for (let presses = 0; presses < 3; presses += 1) {
    await press.or(leads).first().waitFor();
    if (await leads.isVisible()) return;
    await press.click();
    if (await leads.waitFor({ timeout: 10_000 }).then(() => true, () => false)) return;
    console.log(`${name} is not the leader after a press: ${await text(page, "body")}`);
  }
  assert.fail(`${name} has not become the leader`);
};

test("another server leads when told to, and output goes on when the leader dies", async () => {
  const page = await open("cluster");
  await makeLeader(page, server);

  // Somebody else is to lead while the output is followed on this server.
  const other = ["s1", "s2", "s3"].find((name) => name !== server);
  await makeLeader(page, other);
  await cluster.call(server, "POST", "v1/jobs/on-the-worker/run");
  await page.goto(cluster.url(server, "jobs/on-the-worker"));
  await page.locator("#past tr", { hasText: "running" }).getByRole("link").click();
  await page.locator("#output", { hasText: "tick 5\n" }).waitFor();
  cluster.kill(other);
  await page.locator("#output", { hasText: `tick ${TICKS}\n` }).waitFor({ timeout: 40_000 });
  const lines = (await page.locator("#output").textContent()).trim().split("\n");
  assert.deepEqual(lines, Array.from({ length: TICKS }, (_, n) => `tick ${n + 1}`));
  await page.getByText("Run ended: succeeded").waitFor();
  await page.goto(cluster.url(server, ""));
  await page.locator("#cluster-state", { hasText: "Cannot lose another server" }).waitFor();
  cluster.spawn(other);
  await page.locator("#cluster-state", { hasText: "3 of 3 servers answer" }).waitFor();
});

// From here on nobody is let in without a token.
test("whoever creates the first token keeps the way in, and others sign in with theirs", async () => {
  const page = await open("settings");
  const form = page.locator("#new-token");
  assert.equal(await form.getByLabel("Role").inputValue(), "admin");
  await form.getByLabel("Name").fill("bob");
  await form.getByLabel("Role").selectOption("viewer");
  await page.getByRole("button", { name: "Create token" }).click();
  await page.getByText("nobody could administer the cluster here").waitFor();
  await page.getByRole("button", { name: "Create both tokens" }).click();
  await page.locator("#created", { hasText: "Token bob created" }).waitFor();
  const [token, other] = await page.locator("#created output").allInnerTexts();
  assert.match(token, /^cronclave_/);
  await until("a token is asked for", async () => (await fetch(cluster.url(server))).status === 401);
  // This browser is signed in, so the page goes on.
  await page.locator("#tokens tr", { hasText: "bob" }).getByRole("button", { name: "Revoke" }).waitFor();
  await page.locator("#tokens tr", { hasText: "admin" }).getByRole("button", { name: "Revoke" }).click();
  await page.getByText("admin is the last token with the role admin").waitFor();
  await page.getByRole("button", { name: "Cancel" }).click();
  await page.goto(cluster.url(server, "settings"));
  await page.getByText("Signed in as admin").waitFor();
  await page.getByRole("button", { name: "Sign out" }).click();
  const login = await context.newPage();
  await login.goto(cluster.url(server, "jobs?q=backup"));
  await login.getByLabel("Token").fill("wrong");
  await login.getByRole("button", { name: "Sign in" }).click();
  await login.getByText("is unknown").waitFor();
  await login.getByLabel("Token").fill(token);
  await login.getByRole("button", { name: "Sign in" }).click();
  await login.waitForURL("**/jobs?q=backup");
  await login.getByText("Signed in as admin").waitFor();
  await login.goto(cluster.url(server, "audit"));
  await login.getByText("token admin with the role admin").waitFor();

  // Somebody else looks, until their token is revoked.
  const own = await browser.newContext();
  const theirs = await own.newPage();
  await theirs.goto(cluster.url(server, "jobs"));
  await theirs.getByLabel("Token").fill(other);
  await theirs.getByRole("button", { name: "Sign in" }).click();
  await theirs.getByText("Signed in as bob").waitFor();
  const headers = { authorization: `Bearer ${token}` };
  const revoked = await fetch(cluster.url(server, "v1/tokens/bob"), { method: "DELETE", headers });
  assert.equal(revoked.status, 200);
  await theirs.getByText("You are signed out").waitFor({ timeout: 5_000 });
  assert.equal(await theirs.locator("body.stale").count(), 1);
  await theirs.getByRole("button", { name: "Sign in again" }).click();
  await theirs.getByLabel("Token").waitFor();
  await own.close();

  await login.getByRole("button", { name: "Sign out" }).click();
  await login.getByLabel("Token").waitFor();
});

test("people sign in by their provider, with the role of their group", async () => {
  const provider = await start(PROVIDER.issuer, PROVIDER.id, PROVIDER.secret, [cluster.url(server, "login/back")]);
  try {
    for (const [name, says] of [["eve", "eve@example.com has no access"], ["ada", "Signed in as ada@example.com"]]) {
      const own = await browser.newContext();
      const page = await own.newPage();
      await page.goto(cluster.url(server, "jobs?q=backup"));
      await page.getByRole("link", { name: "Sign in with 127.72.0.9" }).click();
      await page.getByPlaceholder("Enter any login").fill(name);
      await page.getByPlaceholder("and password").fill("any");
      await page.getByRole("button", { name: "Sign-in" }).click();
      await page.getByRole("button", { name: "Continue" }).click();
      await page.getByText(says).waitFor();
      if (name === "ada") await page.waitForURL("**/jobs?q=backup");
      await own.close();
    }
  } finally {
    provider.closeAllConnections();
    provider.close();
  }
});
