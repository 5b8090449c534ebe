// The filter for teams, and the settings as the admin of a team.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { button, confirm, inspect, launch, tidy, user, visit } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

let cluster, browser, context;

const signIn = (token) => context.addCookies([{ name: "cronclave", value: token, url: cluster.url("s1") }]);
const jobs = (page) => page.locator("tbody th a").allTextContents();

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(), launch()]);
  context = await user(browser);
  await cluster.call("s1", "PUT", "v1/teams/web", { prefixes: ["web-", "shop-"], nodes: ["worker"], quotas: { jobs: 20, runs: 5 } });
  await cluster.call("s1", "PUT", "v1/teams/data", { prefixes: ["data-"], account: "data" });
  await cluster.call("s1", "PUT", "v1/calendars/holidays", { days: ["12-25"] });
  for (const name of ["web-cache", "data-load", "backup"]) await cluster.job(name, "true");
});
afterEach(() => tidy(context));
after(async () => {
  await browser?.close();
  cluster?.stop();
});

test("the selected team stays from page to page", async () => {
  const page = await visit(context, cluster.url("s1", "jobs"));
  assert.deepEqual(await jobs(page), ["backup", "data-load", "web-cache"]);
  await Promise.all([page.waitForEvent("load"), page.getByLabel("Team", { exact: true }).selectOption("web")]);
  assert.deepEqual(await jobs(page), ["web-cache"]);
  await inspect(page, "team-jobs");
  await page.goto(cluster.url("s1", "cluster"));
  assert.equal(await page.locator("#team").inputValue(), "web");
  await page.locator("tr", { hasText: "worker" }).getByRole("cell", { name: "web", exact: true }).waitFor();
  await inspect(page, "team-cluster");
  // A link to a job of another team still works.
  assert.equal((await page.goto(cluster.url("s1", "jobs/data-load"))).status(), 200);
  await page.goto(cluster.url("s1", "settings"));
  await Promise.all([page.waitForEvent("load"), page.locator("#team").selectOption("")]);
  assert.deepEqual(await page.locator("#teams tbody th").allTextContents(), ["data", "web"]);
  await inspect(page, "teams-settings");
  await page.setViewportSize({ width: 390, height: 800 });
  await inspect(page, "teams-settings-phone");
});

test("the admin of a team manages its settings", async () => {
  await signIn((await cluster.call("s1", "POST", "v1/tokens", { name: "web/ada", role: "web:admin" })).token);
  const page = await visit(context, cluster.url("s1", "settings"));
  assert.deepEqual(await page.locator("#teams tbody th").allTextContents(), ["web"]);
  assert.equal(await page.locator("#team, #roles").count(), 0);
  await page.locator("#new-token [name=name]").fill("ci");
  await button(page, "Create token").click();
  await page.locator("#tokens").getByText("web/ci").waitFor();
  const limit = page.locator("[data-plan=limits]");
  await limit.locator("[name=label]").fill("web-db");
  await limit.locator("[name=max]").fill("2");
  await button(limit, "Save").click();
  await confirm(page, "Save");
  await page.locator("#limits").getByText("web-db").waitFor();
  await page.setViewportSize({ width: 1_440, height: 1_700 });
  await inspect(page, "team-admin-settings");
  await page.goto(cluster.url("s1", "audit"));
  assert.match(await page.locator("main").textContent(), /web-db/);
  assert.doesNotMatch(await page.locator("main").textContent(), /data-|backup/);
});
