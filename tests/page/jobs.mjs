// Jobs that are there while the page is looked at.

/** What a page must never take for its own. */
export const HOSTILE = `<img src=x onerror="document.title='taken'">{{7*7}}&amp;`;

/** So many lines come from the job that runs on the agent, five a second. */
export const TICKS = 60;

export const fill = async (cluster) => {
  const team = (label) => ({ metadata: { team: label } });
  const south = { tags: { zone: "south:1" } };
  // Takes between 0.2 and 1.1 seconds, and fails now and then.
  const backup = `sleep $((\${CRONCLAVE_EXECUTION%-*} * 7 % 10 / 9)).$((\${CRONCLAVE_EXECUTION%-*} * 7 % 9 + 1))
if [ $((\${CRONCLAVE_EXECUTION%-*} % 8)) = 0 ]; then echo no space left on /backup; exit 1; fi
echo 3 databases saved`;
  await cluster.job("backup", backup, {
    schedule: "0 30 2 * * *", displayname: "Nightly backup", owner: "Ada", timezone: "Europe/Berlin",
    ...team("ops"), ...south,
  });
  await cluster.job("verify-backup", "echo restored and compared", { parent_job: "backup", ...team("ops"), ...south });
  await cluster.job("tell-ops", "echo no backup", { parents: ["backup"], run_on: "failure", ...team("ops"), ...south });
  await cluster.job("publish", "echo published", { parents: ["verify-backup"], ...team("web"), tags: { role: "web" } });
  await cluster.job("rotate-logs", "echo rotated", { schedule: "@every 15m", ...team("ops") });
  await cluster.job("import-orders", "echo 'connection to orders-db refused' >&2; exit 3", {
    schedule: "0 */10 * * * *", ...team("shop"), ...south,
  });
  await cluster.job("poll-inbox", "echo 4 messages", { schedule: "@every 2m", ...team("shop"), ...south });
  await cluster.job("hostile", `cat <<'END'\n${HOSTILE}\nEND`, {
    displayname: HOSTILE, owner: HOSTILE, metadata: { note: HOSTILE }, ...south,
  });
  await cluster.job("rebuild-index", "for n in $(seq 300); do echo line $n; sleep 0.2; done", { ...team("web"), ...south });
  await cluster.job("on-the-worker", `for n in $(seq ${TICKS}); do echo tick $n; sleep 0.2; done`, { tags: { role: "web" } });
  const runs = [...Array(30).fill("backup"), ...Array(5).fill("poll-inbox"), "import-orders", "hostile"];
  await Promise.all(runs.map((name) => cluster.run(name)));
  await cluster.call("s1", "POST", "v1/jobs/rebuild-index/run");
};

/** The jobs of twelve teams, some with a history, and a backup that has begun to fail. */
export const fillCompany = async (cluster) => {
  const teams = ["ads", "billing", "crm", "data", "docs", "hr", "legal", "mail", "ops", "search", "shop", "web"];
  const jobs = teams.flatMap((team, n) => Object.entries({
    cleanup: `${n * 5} ${n % 4} * * *`, export: `${n} */${3 + n % 4} * * *`, import: `${n * 3} 8-18 * * MON-FRI`,
    report: `0 7 ${1 + n % 3 * 7} * *`, sync: `*/${[30, 20, 15][n % 3]} * * * ${n % 2 ? "MON-THU" : "*"}`,
  }).map(([task, schedule]) => [`${team}-${task}`, "echo done", {
    schedule, timezone: "Europe/Vienna", owner: ["Ada", "Grace", "Linus"][n % 3], metadata: { team },
    tags: team === "web" ? { role: "web" } : { zone: "south:1" },
  }]));
  await Promise.all(jobs.map((job) => cluster.job(...job)));
  const ops = { owner: "Ada", metadata: { team: "ops" }, tags: { zone: "south:1" } };
  const nightly = { ...ops, displayname: "Database dump", schedule: "0 30 2 * * *", timezone: "Europe/Vienna" };
  const repeat = (name, length) => Promise.all(Array.from({ length }, () => cluster.run(name)));
  const runWith = (name, command) => cluster.call("s1", "POST", `v1/jobs/${name}/run?wait=20s`, { executor_config: { command } });
  await cluster.job("nightly-backup", "sleep 0.$(($$ % 4 + 5))", nightly);
  await cluster.job("rebuild-index", "sleep 45", ops);
  await Promise.all([repeat("nightly-backup", 12), repeat("shop-sync", 17), repeat("ads-sync", 20), repeat("web-sync", 4)]);
  await cluster.job("nightly-backup", String.raw`printf '\033[1mDumping 3 databases\033[0m\n'
for db in users products orders; do printf "$db 10%%\r$db \033[32m100%%\033[0m\n"; sleep 0.1; done
printf '\033[31mpg_dump: error:\033[0m could not write to file: No space left on device\nbackup aborted: /backup is full\n'; exit 1`, nightly);
  await runWith("shop-sync", "echo 'HTTP 503 from the warehouse'; exit 22");
  await cluster.run("nightly-backup");
  await Promise.all([cluster.run("nightly-backup"), repeat("shop-sync", 4), ...jobs.map(([name], n) => repeat(name, n < 12 ? 2 + n * 3 % 7 : 1))]);
  await runWith("crm-report", "echo 'connection to crm-db refused'; exit 3");
  await cluster.call("s1", "POST", "v1/jobs/rebuild-index/run");
};
