// A bad night in a cluster with 5,000 jobs: sixty fail alike, and one backup fails differently.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";

import { button, confirm, inspect, launch, picture, tidy, user, visit } from "./browser.mjs";
import { Cluster, until } from "./cluster.mjs";

let cluster, browser, context;

const ZONES = ["UTC", "Asia/Tokyo", "Europe/Lisbon"];
const get = (path) => cluster.call("s1", "GET", `v1/${path}`);
const post = (path, body) => cluster.call("s1", "POST", `v1/${path}`, body);
const open = (path) => visit(context, cluster.url("s1", path));
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const link = (within, name) => within.getByRole("link", { name, exact: true });
const field = (within, name) => within.getByLabel(name, { exact: true });

const many = (count, name, command, more) => Array.from({ length: count }, (_, n) => ({
  name: `${name}-${n}`, schedule: "@manually", executor: "shell", executor_config: { shell: "true", command }, tags: { role: "web" }, ...more?.(n),
}));

before(async () => {
  cluster = await Cluster.start();
  const syncs = many(60, "sync", "echo \"error: connection $$ to the warehouse refused\"; exit 7", () => ({ metadata: { team: "shop" } }));
  const reports = many(197, "report", "true", (n) => ({ schedule: "0 4 29 2 *", timezone: ZONES[n % 3], metadata: { team: "billing" } }));
  await post("apply", { jobs: [...syncs, ...reports, ...many(4_742, "idle", "true")] });
  await cluster.job("backup", "echo 'pg_dump: error: No space left on device'; echo cleaning up; exit 1", { tags: { zone: "south:1" } });
  await cluster.run("backup");
  for (const at of [0, 20, 40]) await Promise.all(syncs.slice(at, at + 20).map(({ name }) => cluster.run(name)));
  await Promise.all(Array.from({ length: 8 }, () => cluster.run("idle-0")));
  browser = await launch();
  context = await user(browser);
}, { timeout: 180_000 });
after(async () => { await browser?.close(); cluster?.stop(); });
afterEach(() => tidy(context));

test("the error of the backup needs no click beside sixty failures that are alike, and its log one", async () => {
  const page = await open("");
  const rows = await page.locator(".alarm li").allInnerTexts();
  assert.equal(rows.length, 2, rows.join("\n"));
  assert.match(rows[0], /60 jobs.*failed.*on worker[^]*to the warehouse refused/);
  const error = page.locator(".alarm samp", { hasText: "No space left on device" });
  const box = await error.boundingBox();
  assert.ok(box.y + box.height < 680, "it is below the first screen of a laptop");
  await inspect(page, "night");
  await link(page.locator(".alarm"), "backup").click();
  await shows(page, "#output", "cleaning up");
});

test("runs are found by filters in the address, and a drag over bars zooms", async () => {
  const page = await open("");
  await link(page, "What failed in the last 12 hours").click();
  await shows(page, "#outcomes", "61 failed");
  assert.match(await page.locator("#ended tbody tr").first().innerText(), /^backup[^]*No space left on device/);
  assert.ok(await page.locator(".failures:not([height='0'])").count() > 0);
  await inspect(page, "runs");
  await field(page, "Label").fill("team=shop");
  await field(page, "Node").fill("worker");
  await page.keyboard.press("Enter");
  await page.waitForURL("**/history?outcome=failed%2Clost%2Cmissed&label=team%3Dshop&node=worker");
  await shows(page, "#ended h2", "60 jobs");
  const bars = page.locator(".columns a");
  await bars.nth(await bars.count() - 3).hover();
  await page.mouse.down();
  await bars.last().hover();
  await page.mouse.up();
  await page.waitForURL(/label=team%3Dshop&node=worker&since=.*&until=/);
  const [since, end] = ["since", "until"].map((key) => Date.parse(new URL(page.url()).searchParams.get(key)));
  assert.ok(end - since > 30 * 60_000 && end - since <= 45 * 60_000, page.url());
  await shows(page, "#outcomes", "60 failed");
  await bars.first().click();
  await shows(page, "#ended", "No runs match");
  await page.goto(cluster.url("s1", "jobs/idle-0"));
  await link(page, "Durations over time").click();
  await shows(page, "#trend", /steady|has become/);
  assert.equal(await page.locator(".points circle").count(), 8);
});

test("a row stays under the pointer while others come before it, so Run again starts its job", async () => {
  const page = await open("");
  const again = button(page.locator("[data-key='backup failed']"), "Run again");
  const place = await again.boundingBox();
  await page.mouse.move(place.x + 9, place.y + 9);
  await cluster.job("newer", "echo 'fatal: something else'; exit 2", { tags: { role: "web" } });
  await cluster.run("newer");
  await shows(page, ".alarm", "something else");
  assert.deepEqual(await again.boundingBox(), place);
  await page.mouse.down();
  await page.mouse.up();
  await shows(page, "#toast", "Run of backup requested");
  assert.equal((await get("jobs/newer/executions")).length, 1);
});

test("a group of problems is acknowledged with a note, and opened again", async () => {
  const page = await open("");
  await button(page.locator(".alarm li", { hasText: "60 jobs" }), "Acknowledge").click();
  await field(page, "Note (optional)").fill("<b>Grace</b> restarts the warehouse");
  await page.keyboard.press("Enter");
  await shows(page, "#known", /60 jobs[^]*<b>Grace<\/b> restarts the warehouse/);
  assert.equal((await get("problems")).jobs.filter((it) => it.acknowledgement).length, 60);
  await button(page, "Reopen").click();
  await shows(page, ".alarm", "60 jobs");
});

test("the list of jobs cuts nothing off", async () => {
  const long = { timezone: "America/Argentina/Buenos_Aires", displayname: "Monthly closing of the books", owner: "accounting@example.com", metadata: { "cost-center": "finance-and-controlling" } };
  await cluster.job("closing-of-the-books-for-all-subsidiaries", "true", { schedule: "0 5,20,35,50 8-18 1-7,15-21 JAN-NOV MON-FRI", ...long });
  await cluster.run("closing-of-the-books-for-all-subsidiaries");
  const page = await open("jobs?q=closing");
  const cut = await page.locator("#rows tr").first().evaluate((row) => {
    row.cells[5].textContent = "59 min 59 s";
    return [...row.cells].filter((cell) => cell.scrollWidth > cell.clientWidth).map((cell) => cell.textContent);
  });
  assert.deepEqual(cut, []);
  await cluster.call("s1", "DELETE", "v1/jobs/closing-of-the-books-for-all-subsidiaries");
});

test("all jobs of a filter are selected by the keyboard, and their edit is one entry of the audit log", async () => {
  const page = await open("jobs?label=team%3Dbilling");
  await shows(page, "[data-key=report-1]", "Asia/Tokyo");
  const last = await page.locator("#rows tr").nth(24).boundingBox();
  assert.ok(last.y + last.height <= 900, "25 jobs do not fit the screen");
  await field(page, "Select all shown").focus();
  await page.keyboard.press("Space");
  await shows(page, "#chosen", /^(50|100) of 197 selected/);
  await page.keyboard.press("a");
  assert.equal(await page.locator(":focus").innerText(), "Select all 197");
  await page.keyboard.press("Enter");
  await shows(page, "#chosen", "197 of 197 selected");
  await page.keyboard.press("Enter");
  await field(page, "Schedule").fill("0 5 29 2 *");
  for (const zone of ZONES) await shows(page, "#bulk .preview li", zone);
  await button(page, "Save all").click();
  await shows(page, "#toast", "197 jobs saved");
  await page.goto(cluster.url("s1", "audit"));
  const entry = page.locator(".audit > li").first();
  await entry.getByText("changed 197 jobs").click();
  await entry.locator("ins", { hasText: "0 5 29 2 *" }).first().waitFor();
  await picture(page, "audit");
  await entry.getByRole("button", { name: /^Undo/ }).click();
  await confirm(page, "Undo");
  await until("the change is undone", async () => (await get("jobs/report-196")).schedule === "0 4 29 2 *");
});

test("a mistyped label is corrected before its pause, and all pauses share one banner", async () => {
  const page = await open("");
  await button(page, "Pause jobs").click();
  await field(page, "Only this label").fill("team=biling");
  await shows(page, "#pause", "0 jobs match");
  await button(page, "Use team=billing").click();
  await shows(page, "#pause", "197 jobs match");
  await button(page, "Pause").click();
  await shows(page, "#toast", "Paused 197 jobs");
  const { matching_jobs: count, warnings } = await post("pause?label=team%3Dshpo");
  assert.deepEqual([count, warnings], [0, ["no job has the label team=shpo; did you mean team=shop?"]]);
  await shows(page, "#notices", "2 pauses");
  assert.equal(await page.locator("#notices > .notice").count(), 1);
});

test("a lost quorum is the headline, with nothing above it", async () => {
  for (const name of ["s2", "s3"]) cluster.kill(name);
  const page = await open("");
  await shows(page, "h1", "Quorum lost");
  await page.locator("#notices .notice").waitFor({ state: "detached" });
  await picture(page, "quorum-lost");
  cluster.spawn("s2");
  await until("a leader is back", () => post("unpause?label=team%3Dshpo"));
});

test("a draft outlives the end of its sign-in", async () => {
  const { token } = await post("tokens", { name: "ada", role: "admin" });
  await until("a token is asked for", async () => (await fetch(cluster.url("s1"))).status === 401);
  await context.request.post(cluster.url("s1", "login"), { form: { token } });
  const page = await open("jobs/newer/edit");
  await field(page, "Owner").fill("Margaret");
  await context.clearCookies();
  await button(page, "Review and save").click();
  await field(page.locator("#again"), "Token").fill(token);
  await page.keyboard.press("Enter");
  await confirm(page, "Save");
  await page.waitForURL("**/jobs/newer");
  await shows(page, "#standing", "Owner: Margaret");
});
