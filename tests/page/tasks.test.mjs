// Everyday tasks with more than 60 jobs, with the clicks that docs/reference/page.md promises for them.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text as textOf } from "node:stream/consumers";
import { after, afterEach, before, test } from "node:test";

import { button, confirm, inspect, launch, picture, readYaml, tidy, user, visit, writeYaml } from "./browser.mjs";
import { Cluster, until } from "./cluster.mjs";
import { fillCompany } from "./jobs.mjs";

let cluster, browser, context;
let clicks = 0;

before(async () => {
  cluster = await Cluster.start();
  await fillCompany(cluster);
  browser = await launch();
  context = await user(browser);
  await context.exposeFunction("clicked", () => { clicks += 1; });
  await context.addInitScript(() => addEventListener("pointerdown", () => globalThis.clicked(), true));
}, { timeout: 180_000 });
after(async () => { await browser?.close(); cluster?.stop(); });
afterEach(() => tidy(context));

const open = (path, within = context) => {
  clicks = 0;
  return visit(within, cluster.url("s1", path));
};
const get = (path) => cluster.call("s1", "GET", `v1/${path}`);
const change = async (name, fields) => cluster.call("s1", "POST", "v1/jobs", { ...await get(`jobs/${name}`), ...fields });
const link = (within, name) => within.getByRole("link", { name, exact: true });
const field = (within, name) => within.getByLabel(name, { exact: true });
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const south = { tags: { zone: "south:1" } };

test("one click shows why the nightly job failed, and one runs it again", async () => {
  const page = await open("");
  assert.match(await page.locator(".alarm").innerText(), /nightly-backup.*failed \d times[^]*exit code 1\s+pg_dump: error/);
  await shows(page, "#recovered", "shop-sync");
  assert.equal(await page.title(), `(${(await get("problems")).count}) Overview - Cronclave`);
  assert.match(await page.locator("link[rel=icon]").getAttribute("href"), /^data:/);
  await picture(page, "overview");
  await link(page.locator(".alarm"), "nightly-backup").click();
  await shows(page, "#first-error", /Line 5 .*No space left on device/);
  assert.equal(clicks, 1);
  await shows(page, "#facts", /Usually \d/);
  await inspect(page, "run");
  const failed = page.url();
  await button(page, "Run again").click();
  await link(page, "Open run").click();
  await page.waitForURL((url) => url.href !== failed);
  await link(page, "Previous run").click();
  await page.waitForURL(failed);
});

test("the list shows the last runs, keeps filters in its address, and updates under the focus", async () => {
  const page = await open("jobs?_sort=status");
  await picture(page, "jobs");
  assert.equal(await page.locator("[data-key=ads-sync] .grid i").count(), 20);
  await page.locator("footer").scrollIntoViewIfNeeded();
  await field(page, "Select web-report").check();
  await change("web-report", { owner: "Margaret" });
  await shows(page, "tbody:not(#rows) [data-key=web-report]", "Margaret");
  assert.equal(await page.locator("[value=web-report]:focus:checked").count(), 1);
  await field(page, "Search").fill("DATABASE dump");
  await page.keyboard.press("Enter");
  await page.waitForURL("**/jobs?q=DATABASE+dump&_sort=status");
  await field(page, "Select nightly-backup").focus();
  await cluster.job("second-dump", "true", { displayname: "Database Dump" });
  await shows(page, "#rows", "second-dump");
  await page.locator("[data-key=nightly-backup] .grid i").first().click();
  await page.waitForURL(`**/runs/${(await get("jobs/nightly-backup/executions")).at(-1).id}`);
});

test("two clicks show what runs at 02:00, as the forecast has it", async () => {
  const page = await open("");
  await link(page, "Timeline").click();
  await page.locator("[data-key=nightly-backup] path.failed").waitFor({ state: "attached" });
  await picture(page, "timeline");
  assert.ok(await page.locator("a, button, input").count() < 150);
  await page.getByRole("link", { name: / 02:00, runs/ }).last().click();
  await page.waitForURL("**/runs?*");
  await shows(page, "h1", /02:00 to 0[23]:00/);
  assert.equal(clicks, 2);
  const [from, to] = ["from", "to"].map((key) => Date.parse(new URL(page.url()).searchParams.get(key)));
  const forecast = async (start, end) =>
    (await get(`forecast?limit=10000&from=${new Date(start).toISOString()}&to=${new Date(end - 1).toISOString()}`)).due;
  // In the night of a clock change, the last 02:00 can be in the past.
  if (from > Date.now()) {
    const names = new Set((await forecast(from, to)).map((it) => it.job));
    assert.deepEqual((await page.locator("#future th a").allInnerTexts()).sort(), [...names].sort());
  }
  await picture(page, "hour");

  // This day has 25 hours in Vienna.
  await page.goto(cluster.url("s1", "month?day=2097-10-01"));
  const count = (await forecast(Date.parse("2097-10-26T22:00Z"), Date.parse("2097-10-27T23:00Z"))).length.toLocaleString("en");
  await link(page, `27 October, Sunday, runs: ${count}`).click();
  await shows(page, "#future h2", `${count} runs of`);
  await link(page, "Hours").click();
  await page.waitForURL("**/timeline?day=2097-10-27");
  assert.equal(await page.locator(".hours a").count(), 25);
  await page.goto(cluster.url("s1", "month"));
  await page.locator(".tabs a").nth(2).click();
  await page.waitForURL("**/month?day=*");
  await picture(page, "month");
});

test("five clicks change five schedules, and a change meanwhile saves none", async () => {
  const page = await open("");
  const schedules = async () => (await get("jobs?metadata[team]=billing")).map((job) => job.schedule);
  const old = await schedules();
  await link(page, "Jobs").click();
  await link(page, "team=billing").first().click();
  await page.waitForURL("**/jobs?label=*");
  await field(page, "Select all shown").click();
  await button(page, "Edit").click();
  await field(page, "Schedule").fill("61 4 * * *");
  await shows(page, "#bulk .error", "61");
  assert.ok(await button(page, "Save all").isDisabled());
  await field(page, "Schedule").fill("15 4 * * *");
  await shows(page, "#bulk .plan", "Affects 5 jobs");
  await inspect(page, "bulk-edit");
  await change("billing-report", { retries: 7 });
  await button(page, "Save all").click();
  await shows(page, "#bulk .error", "This is the new plan");
  assert.deepEqual([clicks, await schedules()], [5, old]);
  await button(page, "Save all").click();
  await shows(page, "#toast", "5 jobs saved");
  assert.deepEqual([await schedules(), (await get("jobs/billing-report")).retries], [Array(5).fill("15 4 * * *"), 7]);
  await button(page, "Undo").click();
  await confirm(page, "Undo");
  await shows(page, "#toast", "Change undone");
  assert.deepEqual(await schedules(), old);
  await button(page, "Run now").click();
  await shows(page, "#ask", "Run 5 jobs now?");
});

test("two clicks pause all jobs for an hour, and a banner counts down", async () => {
  const page = await open("");
  await button(page, "Pause jobs").click();
  await field(page, "Reason").fill("Database upgrade");
  await shows(page, "#pause .plan", /Runs removed[1-9]/);
  await inspect(page, "pause");
  await button(page, "Pause").click();
  await shows(page, "#notices", /All jobs are paused until .*Database upgrade\s+5\d min \d+ s left/);
  assert.equal(clicks, 2);
  await inspect(page, "paused");
  await page.goto(cluster.url("s1", "runs?from=in+1min&to=in+30min"));
  await shows(page, "#future", "0 runs of 0 jobs");
  await button(page, "Resume").click();
  await shows(page, "#future", "shop-sync");
});

test("an edit survives shortcuts, the other view, and the edit of a colleague", async () => {
  await cluster.job("shared", "true", { schedule: "0 1 * * *\n0 13 * * *", misfire: "latest", ...south });
  const page = await open("jobs/shared/edit");
  assert.equal(await field(page, "Schedule").inputValue(), "0 1 * * *\n0 13 * * *");
  await field(page, "Timeout").fill("5m");
  await page.locator("h1").click();
  await page.keyboard.type("cgj/");
  await button(page, "YAML").click();
  const text = await readYaml(page);
  await writeYaml(page, `${text}owner: [`);
  await button(page, "Form").click();
  await page.locator("#error").waitFor();
  await writeYaml(page, `${text}displayname: From YAML\nretries: 2\n`);
  await button(page, "Form").click();
  await field(page, "Owner").fill("Ada");
  await change("shared", { schedule: "0 5 * * *\n0 17 * * *", owner: "Grace" });
  await button(page, "Review and save").click();
  await shows(page, "#error", "somebody else has changed the same lines");
  await inspect(page, "conflict");
  const both = await readYaml(page);
  assert.match(both, /<<<<<<< saved version\n[^]*owner: Grace\n[^]*=======\n[^]*owner: Ada\n[^]*>>>>>>> your version/);
  await writeYaml(page, both.replaceAll(/^(<{7}|={7}|>{7}|owner: Ada).*\n/gm, ""));
  await button(page, "Review and save").click();
  await confirm(page, "Save");
  await page.waitForURL("**/jobs/shared");
  const job = await get("jobs/shared");
  assert.deepEqual([job.schedule, job.owner, job.executor_config.timeout, job.displayname, job.retries, job.misfire],
    ["0 5 * * *\n0 17 * * *", "Grace", "5m", "From YAML", 2, "latest"]);
});

test("a new job begins with an example, gets its schedule from the builder, and is tried before it is saved", async () => {
  const page = await open("new");
  for (const example of ["Call a URL", "Check disks on all nodes", "Weekly container"]) {
    await button(page, example).click();
    await button(page, "Review and save").click();
    await shows(page, "#ask", /Runs added[1-9]/);
    await confirm(page, "Cancel");
  }
  await button(page, "Nightly backup").click();
  await page.locator("#repeat").selectOption("weekly");
  await field(page, "Fri").check();
  await field(page, "Time zone").fill("Asia/Tokyo");
  assert.equal(await field(page, "Schedule").inputValue(), "30 3 * * MON,FRI");
  await shows(page, "#preview li", /Friday.*03:30 your time: .*(19|20):30/);
  await picture(page, "new-job");
  await button(page, "Review and save").click();
  await shows(page, "label:has([name=name]) + #error", "exists already");
  await field(page, "Timeout").fill("soon");
  await button(page, "Test run").click();
  await shows(page, "label:has([data-setting=timeout]) + #error", /such as/);
  await field(page, "Timeout").fill("");
  for (const [command, status] of [["echo tried; exit 4", /failed exit code 4/], ["echo tried; sleep 100", /running/]]) {
    await field(page, "Command").fill(command);
    await button(page, "Test run").click();
    await shows(page, "#trial pre", "tried");
    await shows(page, "#trial [role=status]", status);
    await button(page, "Close").click();
    await until("the test run has left nothing", async () => !JSON.stringify([await get("jobs?q=-test-"), await get("busy")]).includes("-test-"));
  }
});

test("output has colours and the last state of progress bars, and is searched and linked by line", async () => {
  await cluster.job("colours", "echo saved", south);
  const command = String.raw`printf '10%%\r99%%\nlong line\r\033[Kok\n\033]0;title\007a \033[3'; sleep 1; printf '1mred\033[0m <b>\nold\n\033[Anew\n0 errors\n'`;
  const { executions: [{ id }] } = await cluster.call("s1", "POST", "v1/jobs/colours/run?wait=20s", { executor_config: { command } });
  const page = await open(`jobs/colours/runs/${id}#L2`);
  await shows(page, ".linked", "ok");
  const shown = "99%\nok\na red <b>\nnew\n0 errors\n";
  assert.equal(await page.locator("#output").textContent(), shown);
  assert.equal(await page.locator("#L3 span").evaluate((it) => getComputedStyle(it).color), "rgb(255, 143, 132)");
  assert.ok(await page.locator("#first-error").isHidden());
  await field(page, "Find").fill("A RED");
  await shows(page, "#found", "1 of 1");
  await page.locator("#L4").click({ position: { x: 40, y: 8 } });
  await page.waitForURL(`**/${id}#L4`);
  // The new run has the command of this one, not that of the job.
  await button(page, "Run again").click();
  await link(page, "Open run").click();
  await page.waitForURL((url) => !url.hash);
  // Lines have the numbers of the download, in which the overwritten line has its own.
  await page.locator("#L6").waitFor();
  assert.equal(await page.locator("#output").textContent(), shown);
});

test("three clicks set up and test a chat alert, whose message links to the run", async (t) => {
  const messages = [];
  const chat = createServer(async (request, answer) => { messages.push(await textOf(request)); answer.end("ok"); });
  await once(chat.listen(8081, "127.72.0.9"), "listening");
  t.after(() => { chat.closeAllConnections(); chat.close(); });
  const page = await open("");
  await link(page, "Settings").click();
  await page.waitForURL("**/settings");
  await field(page, "Webhook URL").fill("http://127.72.0.9:8081/hook");
  await field(page.locator("#new-alert"), "Jobs").fill("nightly-*");
  await button(page, "Send test message").click();
  await page.getByText("Test message sent").waitFor();
  assert.deepEqual([messages.length, await get("notifications")], [1, []]);
  await picture(page, "alert");
  await button(page, "Save notification").click();
  await shows(page, "#notify", "slack on failure");
  assert.equal(clicks, 3);
  const { executions: [{ id }] } = await cluster.run("nightly-backup");
  await until("the alert arrives", async () => messages.some((it) => it.includes(`:8080/jobs/nightly-backup/runs/${id}>`)));
  await cluster.call("s1", "DELETE", "v1/notifications/slack");
});

test("screens are small, and can be read without scripts", async () => {
  const plain = await user(browser, { javaScriptEnabled: false });
  const [{ id }] = await get("jobs/nightly-backup/executions");
  const page = await open("", plain);
  for (const [path, text] of [["", "No space left on device"], ["jobs", "More jobs"], ["timeline", "Times are in UTC"], ["month", "Runs per day"],
    ["runs?from=1+hour+ago&to=now", "executions"], ["nodes/s2", "GiB"], [`jobs/nightly-backup/runs/${id}`, "\norders 100%\n"]]) {
    const { length } = await (await page.goto(cluster.url("s1", path))).body();
    assert.ok(length < 100_000, `${path} has ${length} bytes`);
    assert.ok((await page.locator("main").textContent()).includes(text), `${path} lacks ${text}`);
  }
  await plain.close();
});

test("a hidden tab gets the number of problems", async () => {
  const own = await user(browser);
  await own.clock.install();
  await own.addInitScript(() => Object.defineProperty(document, "hidden", { value: true }));
  const page = await open("cluster", own);
  await cluster.job("broken", "false", south);
  await cluster.run("broken");
  await until("the title has the new number", async () => {
    await own.clock.fastForward(30_000);
    return await page.title() === `(${(await get("problems")).count}) Cluster - Cronclave`;
  });
  await own.close();
});

test("a node says what depends on it, and its death and missed runs show on every server", async () => {
  const web = { tags: { role: "web" } };
  await cluster.job("render", "sleep 50", { ...web, max_runtime: "1s" });
  await cluster.call("s1", "POST", "v1/jobs/render/run");
  const page = await open("cluster");
  await shows(page, "[data-key=worker]", "role=web");
  await link(page, "worker").click();
  await shows(page, "#usage", /Load[\d.]+ on \d+ CPU[^]*Memory[\d.]+ of [\d.]+ GiB/);
  await shows(page, "#off", /6 jobs can run only here/);
  await shows(page, "#running", /render[^]*overdue[^]*Lost, without a retry/);
  await shows(page, "#past", "web-sync");
  await picture(page, "node");
  await page.goto(cluster.url("s1"));
  await shows(page, "#running", "Should run for at most 1.0 s");
  cluster.kill("worker");
  await cluster.job("never", "true", { schedule: "@every 2s", node_wait: "1s", tags: { gpu: "yes" } });
  for (const server of ["s1", "s2", "s3"]) {
    await page.goto(cluster.url(server));
    for (const text of [/render node does not answer/, /never missed/]) await shows(page, ".alarm li", text);
    await shows(page, ".alarm ~ #warnings li", /worker/);
    await shows(page, "#running", /render node does not answer/);
  }
  await inspect(page, "dead-node");
  await page.goto(cluster.url("s1", "jobs/never"));
  await shows(page, "h1", "missed");
  await shows(page, "#past", /Missed runs: [1-9]/);
});

// From here on nobody is let in without a token.
test("two clicks give a colleague read access, whose buttons say why they are disabled", async () => {
  const signIn = (within, token) => within.request.post(cluster.url("s1", "login"), { form: { token } });
  const { token } = await cluster.call("s1", "POST", "v1/tokens", { name: "ada", role: "admin" });
  await until("a token is asked for", async () => (await fetch(cluster.url("s1"))).status === 401);
  await signIn(context, token);
  const page = await open("");
  await link(page, "Settings").click();
  await page.waitForURL("**/settings");
  await field(page.locator("#new-token"), "Name").fill("bob");
  await button(page, "Create token").click();
  const theirs = await user(browser);
  const created = await page.locator("#created output").innerText();
  await until("the token is known", async () => (await signIn(theirs, created)).ok());
  assert.equal(clicks, 2);
  const viewer = await open("jobs/nightly-backup", theirs);
  await button(viewer, "Delete").click({ force: true });
  await shows(viewer, "#toast", "Needs the role editor; yours is viewer");
  for (const path of ["", "jobs/nightly-backup", "jobs/shared/versions", "cluster", "settings"]) {
    await viewer.goto(cluster.url("s1", path));
    assert.deepEqual(await viewer.locator("main button:not([aria-disabled], [method=get] *)").allTextContents(), [], path);
  }

  // A role for some jobs sees no runs of the others.
  await context.request.put(cluster.url("s1", "v1/roles/shop"), { data: { rank: "viewer", jobs: ["shop-*"] } });
  const narrow = await (await context.request.post(cluster.url("s1", "v1/tokens"), { data: { name: "eve", role: "shop" } })).json();
  await until("the token is known", async () => (await signIn(theirs, narrow.token)).ok());
  for (const path of ["", "timeline", "runs?from=1+hour+ago&to=in+1h", "nodes/s1"]) {
    const html = await (await theirs.request.get(cluster.url("s1", path))).text();
    assert.deepEqual([...new Set(html.match(/(?<=href="jobs\/)[a-z]+/g))], ["shop"], path);
  }
  await theirs.close();
});
