// Writing and starting a job in Chromium: the YAML editor with its graph, owners, and the run dialog.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";

import { button, confirm, inspectBoth, launch, picture, readYaml, tidy, user, visit, writeYaml } from "./browser.mjs";
import { binary, Cluster, until } from "./cluster.mjs";

const PIPELINE = `# Ask the data team first.
name: orders
schedule: 30 2 * * *
params: { region: eu }
steps:
  - name: extract
    results: [rows]
    command: "echo '# no comment'"
  - name: load
    parents: [extract]
    if: { result: extract.rows, above: 0 }
    command: load
  - name: alarm
    parents: [load]
    run_on: failure
    executor: http
    executor_config:
      url: https://example.com/alarm
`;
let cluster, browser, context;

const open = (path) => visit(context, cluster.url("s1", path));
const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const openPipeline = async () => {
  const page = await open("new");
  await button(page, "YAML").click();
  await writeYaml(page, PIPELINE);
  await shows(page, "#would", "A run would succeed");
  return page;
};

before(async () => {
  cluster = await Cluster.start();
  browser = await launch();
  context = await user(browser);
}, { timeout: 90_000 });
after(async () => { await browser?.close(); cluster?.stop(); });
afterEach(() => tidy(context));

test("the graph follows the text, a click lets a step fail, and an error is marked in its line", async () => {
  const page = await openPipeline();
  await button(page, "extract, would run").click();
  await shows(page, ".notes", "load blocked");
  await button(page, "alarm, would run").waitFor();
  await inspectBoth(page, "editor");
  const { y, height } = await page.locator("#yaml").boundingBox();
  assert.ok(y + height > 780 && y + height < 900, "the editor does not fill the window");
  await button(page, "extract, would fail").press("Space");
  await page.getByLabel("extract.rows").fill("0");
  await button(page, "load, left out").waitFor();

  await writeYaml(page, PIPELINE.replace("30 2", "30 25").replace("run_on: failure", "run_on: never"));
  await shows(page, "#remarks", /^Line 3: .*Line 15: /);
  await inspectBoth(page, "editor-errors");
  await writeYaml(page, PIPELINE.replace("[extract]", "[<img src=x>]"));
  await shows(page, "#remarks", /Line 10: .*unknown step "<img/);
  assert.equal((await page.locator(".cm-lintRange-error").allTextContents()).join(""), "parents: [<img src=x>]");
  await button(page, "Line 10").click();
  await shows(page, ".cm-activeLineGutter", "10");
  await picture(page, "editor-error");
  await page.keyboard.press("Shift+Home");
  await page.keyboard.type("parents: extract # why? /c");
  await page.locator("#what-if:not([inert])").waitFor();
  assert.match(await readYaml(page), /^ {4}parents: extract # why\? \/c$/m);
});

test("completion knows the keys and values at the cursor, and the names in the job", async () => {
  const page = await openPipeline();
  for (const [start, typed, offered] of [
    ["", "concu", "concurrency"],
    ["step_defaults:\n  ", "cw", "cwd"],
    ["    depends_on: ", "[load, e", "extract"],
    ["timezone: ", "Vienn", "Europe/Vienna"],
    ["      ", "expectC", "expectCode"],
    ["    undoes:\n      - ", "l", "load"],
    ["    undoes: ", "[load, e", "extract"],
    ["    if: ", "{ result: e", "extract.rows"],
    ["    for_each: ", "{ p", "param"],
    ["      body: ", "${param:", "region"],
    ["  - ", "may", "may_fail"],
  ]) {
    await writeYaml(page, PIPELINE + start);
    await page.keyboard.type(typed);
    await page.getByRole("option", { name: offered, exact: true, selected: true }).waitFor();
  }
  await picture(page, "editor-completion");
  await page.getByRole("option", { name: "may_fail" }).click();
  assert.equal(await readYaml(page), `${PIPELINE}  - may_fail: `);
});

test("a commented file goes through apply, the editor and export, and comes back the same", async () => {
  const cronclave = (...all) => execFileSync(binary, [...all, "--addr", cluster.url("s2")], { stdio: "pipe" });
  const exported = (folder) => {
    cronclave("export", cluster.file(folder));
    return readFileSync(cluster.file(`${folder}/jobs/orders.yaml`), "utf8");
  };
  const asOnWindows = (text) => `\ufeff${text.replaceAll("\n", "\r\n")}`;
  const save = async (shown) => {
    await button(page, "Review and save").click();
    await shows(page, "#ask", shown);
    await confirm(page, "Save");
    await page.waitForURL("**/jobs/orders");
  };
  writeFileSync(cluster.file("orders.yaml"), asOnWindows(PIPELINE));
  cronclave("apply", cluster.file("orders.yaml"));
  const page = await open("jobs/orders/edit");
  assert.equal(await readYaml(page), PIPELINE);
  await save("Nothing changes");
  assert.equal(exported("first"), asOnWindows(PIPELINE));

  const commented = PIPELINE.replace("data team", "<img src=x> team");
  await page.getByRole("link", { name: "Edit" }).click();
  await writeYaml(page, commented);
  await save("<img src=x> team");
  await page.getByRole("link", { name: "Versions" }).click();
  await shows(page, ".diff .new", "<img src=x> team");
  await inspectBoth(page, "job-versions");
  await page.getByRole("link", { name: "Edit" }).click();
  await readYaml(page);
  await button(page, "Form").click();
  await page.getByLabel("Owner").fill("data");
  await save("owner");
  assert.equal(exported("second"), asOnWindows(`${commented}owner: data\n`));
  await page.getByRole("link", { name: "Definition" }).click();
  await shows(page, "#definition", "<img src=x> team");
  await inspectBoth(page, "job-definition");

  await cluster.call("s1", "POST", "v1/jobs/orders/toggle");
  await shows(page, "#definition", /<img src=x> team.*owner: data\s+disabled: true/s);
});

test("the header selects the jobs of a search, and an edit warns of their repository", async () => {
  for (const name of ["shop-a", "shop-b", "other"]) await cluster.job(name, "true", { managed_by: "git/shop" });
  const page = await open("jobs/shop-a/edit");
  await shows(page, "#managed", "Managed by git/shop");
  await picture(page, "editor-managed");
  await page.goto(cluster.url("s1", "jobs"));
  await button(page, "Pause other").click();
  await button(page.locator("#pause"), "Pause").click();
  await button(page, "Resume other").click();
  await button(page, "Run other").click();
  await confirm(page, "Run");
  await shows(page, "#rows [data-key=other]", "succeeded");
  await page.getByLabel("Search").fill("shop-");
  await shows(page, "#count", "2 of");
  await page.getByLabel("Select all shown").check();
  await button(page, "Edit").click();
  await page.locator("#bulk").getByLabel("Owner").fill("Ada");
  await shows(page, "#bulk .notice", "shop-a and 1 more: Managed by git/shop");
});

test("the run dialog shows the present defaults, keeps a rejected input, and runs what it shows", async () => {
  const save = (days) => cluster.job("purge", "echo ${param:scope} ${param:days} $NOTE", {
    tags: { role: "web" }, params: { scope: { default: "all", pattern: "[a-z]+" }, days },
  });
  await save(7);
  const page = await open("jobs");
  await page.getByRole("link", { name: "Run purge" }).click();
  await page.getByLabel("scope").fill("No!");
  await page.getByText("Settings for one run").click();
  await page.getByLabel("env", { exact: true }).fill("NOTE=once");
  await save(30);
  await until("the new default is shown", async () => await page.getByLabel("days").inputValue() === "30");
  await button(page, "Start run").click();
  await shows(page, "#run [role=alert]", "scope");
  await picture(page, "run-rejected");
  await page.getByLabel("scope").fill("staging");
  await button(page, "Start run").click();
  await page.getByRole("link", { name: "Open run" }).click();
  await shows(page, "#output", "staging 30 once");
  assert.equal((await cluster.call("s1", "GET", "v1/jobs/purge/executions")).length, 1);
});
