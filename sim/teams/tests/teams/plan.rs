//! The plan of the comparison: [`run`].
//!
//! The teams act in turns. Log positions and timing are not hidden from teams, so the plan keeps
//! them equal: each turn of the other team has a fixed length, and is filled up to a fixed number
//! of log entries. Only drawn tokens and the numbers of events are masked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::BodyDataStream;
use cronclave_core::jobs::access::{AccessChange, Rank, Token};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::jobs::teams::Team;
use cronclave_core::node::request::{Reply, Request, Write};
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::command_result::Applied;
use cronclave_core::time::Wall;
use cronclave_handle::http_auth::hash_of;
use cronclave_net::trust::Vault;
use cronclave_sim_engine::plan::{Action, Target};
use futures_util::StreamExt as _;
use serde_json::{Value, json};

use super::calls::{Expect, Line, lines};
use super::world::{GONE_NODE, HttpAnswer, OTHER_NODES, OWN_SECRET, SERVER, Seen, World};

/// A turn of the other team ends 1.5 s after a multiple of these seconds, before `web-tick` runs.
const TICK_SECS: i64 = 20;

/// The time that `web` has for its calls. After it, running executions report again, which moves
/// the log by their number.
const OWN_TURN: Duration = Duration::from_millis(2_400);

/// The number of log entries in a turn of the other team.
const TURN_ENTRIES: u64 = 400;

/// The tokens of the admins of the cluster and of `web`. Each token is its own name.
pub(super) const ROOT: &str = "root";
const ADMIN: &str = "web/admin";

/// A viewer of `web` that is an admin of a third team.
const IN_TWO_TEAMS: &str = "two";

/// The placeholders for ids.
const IDS: [&str; 7] =
    ["<ended>", "<running>", "<waiting>", "<failed>", "<backfill>", "<rerun>", "<backup>"];

/// The value of each placeholder for ids.
type Ids = BTreeMap<&'static str, String>;

/// The names of a team.
pub(super) struct Names {
    team: &'static str,
    prefix: &'static str,
    /// The word in its commands, outputs, secrets and tags.
    word: &'static str,
    nodes: [&'static str; 2],
    /// The number of its further jobs, settings and runs. A team with any has both nodes.
    more: usize,
}

/// The other team in each run.
pub(super) const OTHER_TEAMS: [Names; 2] = [
    Names {
        team: "data",
        prefix: "data-apple-",
        word: "apple",
        nodes: ["b-north", "b-east"],
        more: 0,
    },
    Names { team: "dwh", prefix: "data-cherry-", word: "cherry", nodes: ["b-s", "b-w"], more: 3 },
];

const OWN: Names =
    Names { team: "web", prefix: "web-", word: "web", nodes: ["web-1", ""], more: 0 };
const UNKNOWN: Names =
    Names { team: "none", prefix: "web-none-", word: "", nodes: ["none", ""], more: 0 };

/// The part of the plan that runs.
pub(super) enum Part {
    Whole,
    /// The first turn of the other team, and one call by an admin.
    Call(&'static str),
}

/// What is drawn once for both runs.
pub(super) struct Common {
    vault: Vault,
    /// The secrets of `web`, by name. Each encryption gives other bytes.
    sealed: BTreeMap<String, Vec<u8>>,
}

impl Common {
    pub(super) fn new() -> Self {
        let vault = Vault::draw();
        let sealed =
            ["web-main", "web-temp"].map(|it| (it.to_owned(), vault.close(it, OWN_SECRET)));
        Self { vault, sealed: sealed.into() }
    }
}

/// One run of the plan.
struct Run<'a> {
    world: World,
    common: &'a Common,
    other: &'a Names,
    own_ids: Ids,
    /// The ids that the other team has in the first run.
    other_ids: Ids,
    seen: Vec<Seen>,
}

/// Returns the answer to `GET /v1/openapi.json`.
pub(super) async fn openapi() -> String {
    let mut world = World::start(OTHER_TEAMS[0].nodes, "", &Vault::draw());
    world.call("", ("GET", "/v1/openapi.json"), "").await.body
}

/// Returns the cluster after the first turn of the first other team.
pub(super) async fn with_two_teams() -> World {
    let common = Common::new();
    let mut run = Run::new(&common, &OTHER_TEAMS[0]);
    run.found().await;
    run.first_turn().await;
    run.world
}

/// Runs the plan. Returns all that `web` has received, and the ids of the other team, which `web`
/// also tries in the second run.
pub(super) async fn run(
    common: &Common,
    other: &Names,
    part: &Part,
    ids: Option<Ids>,
) -> (Vec<Seen>, Ids) {
    let mut run = Run::new(common, other);
    run.found().await;
    let events = run.world.request("web/viewer", ("GET", "/v1/events"), "");
    let mut events = run.world.poll(events).expect("a stream").into_body().into_data_stream();
    run.first_turn().await;
    run.other_ids = ids.unwrap_or(run.other_ids);
    run.take_messages(&mut events);
    if let Part::Call(call) = part {
        let is_it = |line: &Line| format!("{} {}", line.method, line.target) == *call;
        for line in lines().filter(is_it) {
            run.try_all_names(ADMIN, &line).await;
        }
        run.take_messages(&mut events);
        return (run.seen, run.other_ids);
    }
    for callers in [&["web/viewer", "web/operator", "web/editor"][..], &[IN_TWO_TEAMS, ADMIN]] {
        let end = run.world.cluster.now() + OWN_TURN;
        for (caller, line) in callers.iter().flat_map(|it| lines().map(move |line| (it, line))) {
            run.try_all_names(caller, &line).await;
            run.take_events(&mut events);
        }
        assert!(run.world.cluster.now() < end, "the calls need a further turn");
        if !callers.contains(&ADMIN) {
            run.second_turn().await;
        }
        run.take_messages(&mut events);
    }
    (run.seen, run.other_ids)
}

pub(super) fn job(name: &str, command: &str, pool: &str, more: &Value) -> Value {
    let mut job = json!({
        "name": name, "schedule": "@manually", "tags": { "pool": pool },
        "metadata": { "common": "x" },
        "executor": "shell", "executor_config": { "command": command },
    });
    let fields = job.as_object_mut().expect("an object");
    if more["steps"].is_array() {
        fields.retain(|key, _| !key.starts_with("executor"));
    }
    fields
        .extend(more.as_object().into_iter().flatten().map(|(key, it)| (key.clone(), it.clone())));
    job
}

/// Returns the jobs that each team has.
fn jobs(Names { prefix, word, more, .. }: &Names) -> Vec<Value> {
    let named = |name: &str, verb: &str, pool: &str, more: Value| {
        job(&format!("{prefix}{name}"), &format!("{verb} {word}"), pool, &more)
    };
    let step = |verb: &str| {
        let command = format!("{verb} {word}");
        json!({ "name": "first", "executor_config": { "command": command } })
    };
    let approval = json!({ "name": "confirm", "parents": ["first"], "executor": "approval" });
    let main = format!("{prefix}main");
    let quick = json!({
        "schedule": "0 0 3 * * *", "calendars": [main], "metadata": { &main: "x" },
        "executor_config": { "command": format!("echo {word} ${{secret:{main}}}") },
        "hook": { "token": { "header": "X-Hook", "secret": main } },
    });
    let mut jobs = vec![
        named("quick", "echo", "own", quick),
        named("long", "sleep", "shared", Value::Null),
        named("here", "sleep", "server", Value::Null),
        named("failing", if *more > 0 { "echo" } else { "fail" }, "shared", Value::Null),
        named("daily", "sleep", "own", json!({ "schedule": "0 0 4 * * *" })),
        named("flow", "", "own", json!({ "steps": [step("echo"), approval] })),
        named("broken", "", "own", json!({ "steps": [step("fail")] })),
        named("nowhere", "echo", "", json!({ "tags": { "kind": "apple" } })),
        named("public", "echo", "shared", Value::Null),
        named("child", "echo", "own", json!({ "parents": [format!("{prefix}public")] })),
        named("temp", "echo", "own", Value::Null),
        named("gone", "echo", "own", Value::Null),
        named("gone", "fail", "own", Value::Null),
    ];
    jobs.extend((0..*more).map(|at| named(&format!("more-{at}"), "fail", "shared", Value::Null)));
    jobs
}

impl<'a> Run<'a> {
    fn new(common: &'a Common, other: &'a Names) -> Self {
        let world = World::start(other.nodes, other.word, &common.vault);
        let (own_ids, other_ids, seen) = (Ids::new(), Ids::new(), Vec::new());
        Self { world, common, other, own_ids, other_ids, seen }
    }

    fn write(&mut self, write: Write) {
        let reply = self.world.ask(Request::Write(write));
        let is_done = matches!(&reply, Reply::Written(it) if !matches!(**it, Applied::Rejected(_)));
        assert!(is_done, "{reply:?}");
    }

    /// Makes a call that has to succeed.
    async fn must(&mut self, token: &str, method: &str, target: &str, body: &Value) -> HttpAnswer {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = self.world.call(token, (method, target), &body).await;
        assert!(answer.status < 300, "{token}: {method} {target} {body}: {}", answer.body);
        answer
    }

    async fn start_job(&mut self, token: &str, job: &str) -> String {
        self.must(token, "POST", &format!("/v1/jobs/{job}/run"), &Value::Null).await.run
    }

    fn grant(&mut self, name: &str, role: &str) {
        let (hash, role, created) = (hash_of(name), role.to_owned(), self.world.cluster.now());
        let token = Token { hash, role, created, expires: None, used: Some(created) };
        self.write(Write::Access(AccessChange::Grant { name: name.to_owned(), token }));
    }

    fn set_team(&mut self, name: &str, prefixes: &[&str], nodes: &str, account: &str) {
        let mut team = Team::default();
        team.prefixes = prefixes.iter().map(ToString::to_string).collect();
        (team.nodes, team.account) = (vec![nodes.to_owned()], account.to_owned());
        let team = Some(Arc::new(team.checked(name).expect("a valid team")));
        self.write(Write::Access(AccessChange::SetTeam { name: name.to_owned(), team }));
    }

    /// Founds the cluster with the team `web`, and gives the other team a job that it shares.
    async fn found(&mut self) {
        for host in OTHER_NODES {
            self.world.cluster.act(&Action::Kill(Target::Host(host)));
        }
        self.world.until(self.world.cluster.now() + Duration::from_secs(5));
        self.world.cluster.act(&Action::Kill(Target::Host(GONE_NODE)));
        self.lead(0);
        self.set_team("web", &["web-"], "web-*", "web");
        self.set_team("shop", &["shop-"], "shop-*", "");
        let Names { team, prefix, word, .. } = self.other;
        self.set_team(team, &["data-", "b-"], "b-*", word);
        self.grant(ROOT, "admin");
        self.grant(IN_TWO_TEAMS, "web:viewer,shop:admin");
        for rank in Rank::ALL.map(Rank::as_str) {
            self.grant(&format!("web/{rank}"), &format!("web:{rank}"));
        }
        let token = self.token_of_other();
        self.grant(&token, &format!("{team}:admin"));
        self.must(ROOT, "PUT", "/v1/limits/common", &json!({ "max": 1_000 })).await;
        self.populate(ADMIN, &OWN).await;
        self.fail_once(ADMIN, OWN.prefix).await;
        for name in ["b-shared", "b-dropped"] {
            let shared =
                job(name, &format!("echo {word}"), "shared", &json!({ "shared_with": ["web"] }));
            self.must(&token, "POST", "/v1/jobs", &shared).await;
        }
        let secrets = "echo ${secret:data-apple-main}";
        for job in [
            job("web-after", "echo web", "own", &json!({ "parents": ["b-shared"] })),
            job("web-orphan", "echo web", "own", &json!({ "parents": ["b-dropped"] })),
            job(
                "web-tick",
                "echo web",
                "own",
                &json!({ "schedule": format!("2/{TICK_SECS} * * * * *") }),
            ),
        ] {
            self.must(ADMIN, "POST", "/v1/jobs", &job).await;
        }
        self.must(ROOT, "POST", "/v1/jobs", &job("web-curious", secrets, "own", &Value::Null))
            .await;
        // What follows from a shared job is meant to be seen, and so is a job that the admin moves.
        self.start_job(&token, "b-shared").await;
        self.must(&token, "DELETE", "/v1/jobs/b-dropped", &Value::Null).await;
        let old = format!("{prefix}old");
        self.must(&token, "POST", "/v1/jobs", &job(&old, "echo", "own", &Value::Null)).await;
        self.must(ROOT, "POST", "/v1/apply", &json!({ "rename": { old: "web-renamed" } })).await;
    }

    fn lead(&mut self, host: usize) {
        self.world.cluster.act(&Action::Lead(Target::Host(host)));
        self.world.until(self.world.cluster.now() + Duration::from_secs(2));
        assert_eq!(self.world.cluster.leader(), Some(host));
    }

    fn token_of_other(&self) -> String {
        format!("{}/{}", self.other.team, self.other.word)
    }

    /// Saves the settings and jobs of a team, and runs some jobs.
    async fn populate(&mut self, token: &str, names: &Names) {
        let Names { team, prefix, word, more, .. } = names;
        for name in ["main", "temp", "more"].into_iter().take(2 + more) {
            self.grant(&format!("{team}/{name}"), &format!("{team}:viewer"));
            let name = format!("{prefix}{name}");
            let sealed = self.common.sealed.get(&name).cloned();
            let sealed = sealed.unwrap_or_else(|| self.common.vault.close(&name, word));
            let secret =
                Secret { sealed, jobs: Vec::new(), set: self.world.cluster.now(), users: None };
            self.write(Write::Rule(ClusterRule::Secret {
                name: name.clone(),
                secret: Some(Arc::new(secret)),
            }));
            let to = format!("https://hooks.invalid/{word}");
            let on = ["failure", "recovery", "missed", "approval"];
            let rule = json!({ "channel": "webhook", "to": to, "on": on, "gap": "0s" });
            for (kind, body) in [
                ("notifications", rule),
                ("calendars", json!({ "days": [format!("12-2{more}")] })),
                ("limits", json!({ "max": 50 + more })),
            ] {
                self.must(token, "PUT", &format!("/v1/{kind}/{name}"), &body).await;
            }
        }
        for job in jobs(names) {
            self.must(token, "POST", "/v1/jobs", &job).await;
        }
        self.must(token, "DELETE", &format!("/v1/jobs/{prefix}gone"), &Value::Null).await;
        let further =
            (0..*more).flat_map(|at| [format!("more-{at}"), "here".into(), "long".into()]);
        for name in ["failing", "here", "public"].map(str::to_owned).into_iter().chain(further) {
            self.start_job(token, &format!("{prefix}{name}")).await;
        }
    }

    /// Lets the jobs `again` and `marked` fail at a scheduled time.
    async fn fail_once(&mut self, token: &str, prefix: &str) {
        let at =
            Wall::from_secs((self.world.cluster.now() + Duration::from_millis(1_200)).as_secs());
        for name in ["again", "marked"].map(|name| format!("{prefix}{name}")) {
            let once = job(&name, "fail", "own", &json!({ "schedule": format!("@at {at}") }));
            self.must(token, "POST", "/v1/jobs", &once).await;
        }
        self.world.until(at + Duration::from_millis(300));
    }

    /// Starts a rerun that does not end by itself, and returns its id.
    async fn start_rerun(&mut self, token: &str, name: &str) -> String {
        let selection = json!({ "since": "1h", "jobs": [name] });
        self.must(token, "POST", "/v1/jobs", &job(name, "sleep", "own", &Value::Null)).await;
        let answer = self.must(token, "POST", "/v1/reruns", &selection).await;
        let plan: Value = serde_json::from_str(&answer.body).expect("JSON");
        plan["id"].as_str().expect("an id").to_owned()
    }

    /// Creates what a placeholder stands for, and returns its id.
    async fn new_id(&mut self, token: &str, prefix: &str, placeholder: &str) -> String {
        let job = match placeholder {
            "<ended>" => "quick",
            "<running>" => "long",
            "<waiting>" => "flow",
            "<failed>" => "broken",
            "<rerun>" => return self.start_rerun(token, &format!("{prefix}again")).await,
            "<backup>" => return self.must(token, "GET", "/v1/backup", &Value::Null).await.body,
            _ => {
                let period = json!({ "from": "2026-11-20", "to": "2026-11-22" });
                let target = format!("/v1/jobs/{prefix}daily/backfills");
                let answer = self.must(token, "POST", &target, &period).await;
                let backfill: Value = serde_json::from_str(&answer.body).expect("JSON");
                return backfill["id"].as_str().expect("an id").to_owned();
            }
        };
        self.start_job(token, &format!("{prefix}{job}")).await
    }

    /// Returns the end of a turn of the other team that begins now, and its last log entry.
    fn begin_turn(&self) -> (Wall, u64) {
        let next = (self.world.cluster.now().as_secs() / TICK_SECS + 1) * TICK_SECS;
        (Wall::from_secs(next) + Duration::from_millis(1_500), self.world.applied() + TURN_ENTRIES)
    }

    /// Fills the turn up with entries that change nothing, and lets `web-tick` run.
    fn end_turn(&mut self, (end, last): (Wall, u64)) {
        self.world.until(end - Duration::from_millis(300));
        for _ in self.world.applied()..last {
            let used = AccessChange::Used { name: ROOT.to_owned(), at: Wall::EPOCH };
            self.world.cluster.ask_at(SERVER, Request::Write(Write::Access(used)));
        }
        self.world.until(end);
        assert_eq!(self.world.applied(), last, "the turn has another number of log entries");
        self.world.until(end + Duration::from_secs(1));
    }

    /// The other team starts its nodes, saves all that it has, and runs its jobs.
    async fn first_turn(&mut self) {
        let turn = self.begin_turn();
        let (names, token) = (self.other, self.token_of_other());
        let waiting = ["jobs", "busy", "jobs/data-apple-quick/executions"].map(|path| {
            let target = format!("/v1/{path}?index={}&wait=1h", self.world.applied());
            let mut read = self.world.request("web/viewer", ("GET", &target), "");
            assert!(self.world.poll(&mut read).is_none(), "{target} does not wait");
            (target, read)
        });
        // So their reports come at the same times as those of the other nodes.
        self.world.until(Wall::from_secs((self.world.cluster.now().as_secs() / 5 + 1) * 5));
        for host in OTHER_NODES.into_iter().take(1 + names.more) {
            self.world.cluster.act(&Action::Restart(Target::Host(host)));
        }
        self.world.until(self.world.cluster.now() + Duration::from_secs(4));
        self.populate(&token, names).await;
        self.fail_once(&token, names.prefix).await;
        for placeholder in IDS {
            let id = self.new_id(&token, names.prefix, placeholder).await;
            self.other_ids.insert(placeholder, id);
        }
        let at = Wall::from_secs(self.world.cluster.now().as_secs() + 2);
        let name = format!("{}once", names.prefix);
        let once = job(&name, "fail", "own", &json!({ "schedule": format!("@at {at}") }));
        self.must(&token, "POST", "/v1/apply", &json!({ "owner": "repository", "jobs": [once] }))
            .await;
        let pause = format!("/v1/pause?for=1h&reason={}&job={}failing", names.word, names.prefix);
        self.must(&token, "POST", &pause, &Value::Null).await;
        self.must(ROOT, "POST", &format!("/v1/pause?label={}temp", names.prefix), &Value::Null)
            .await;
        for (target, read) in waiting {
            let has_ended = self.world.poll(read).is_some();
            let wrong = has_ended.then(|| format!("{target} ends by a change of the other team"));
            self.seen.push(Seen { subject: target, text: String::new(), wrong });
        }
        self.end_turn(turn);
    }

    /// The leader dies, and another one takes over. The other team loses a node in one of the runs.
    async fn second_turn(&mut self) {
        let turn = self.begin_turn();
        self.world.cluster.act(&Action::Kill(Target::Host(0)));
        self.world.until(self.world.cluster.now() + Duration::from_secs(3));
        let (names, token) = (self.other, self.token_of_other());
        for _ in 0..=names.more {
            self.start_job(&token, &format!("{}broken", names.prefix)).await;
        }
        self.world.cluster.act(&Action::Kill(Target::Host(OTHER_NODES[1])));
        self.end_turn(turn);
    }

    /// Makes a call with the team's own names and ids, and with all others.
    async fn try_all_names(&mut self, caller: &str, line: &Line) {
        let ids: Vec<&str> = IDS.into_iter().filter(|it| line.has(it)).collect();
        for placeholder in &ids {
            if !self.own_ids.contains_key(placeholder) {
                let id = self.new_id(ADMIN, OWN.prefix, placeholder).await;
                self.own_ids.insert(placeholder, id);
            }
        }
        let (other, unknown) =
            (self.other_ids.clone(), IDS.map(|it| (it, "1-9".to_owned())).into());
        if !ids.is_empty() || ["~", "^", "<node>"].iter().any(|it| line.has(it)) {
            self.try_call(caller, line, &OTHER_TEAMS[0], &other).await;
            self.try_call(caller, line, &UNKNOWN, &unknown).await;
        }
        if !ids.is_empty() && line.has("~") {
            self.try_call(caller, line, &OWN, &other).await;
        }
        let answer = self.try_call(caller, line, &OWN, &self.own_ids.clone()).await;
        // The server is a follower, and sends no notifications.
        let has_worked = answer.status < 400
            || (line.target == "/v1/isleader" && answer.status == 404)
            || answer.body.contains("this server cannot send notifications");
        let rank = caller.strip_prefix("web/").and_then(Rank::of);
        let is_right = match (line.expect, rank) {
            (Expect::From(least), Some(rank)) => has_worked == (rank >= least),
            // The rank in the third team counts for no change in `web`.
            (Expect::From(Rank::Viewer), None) => has_worked,
            (Expect::From(_), None) => {
                !has_worked || line.method == "GET" || answer.body.contains("\"saved\":false")
            }
            (Expect::Forbidden, _) => answer.status == 403,
            (Expect::Error, _) => !has_worked,
        };
        if let Some(seen) = self.seen.last_mut().filter(|_| !is_right) {
            let body: String = answer.body.chars().take(300).collect();
            seen.wrong = Some(format!("{} {}: {} {body}", seen.subject, line.body, answer.status));
        }
        if has_worked && ["/cancel", "/approval"].iter().any(|it| line.target.ends_with(it)) {
            self.own_ids.retain(|placeholder, _| !ids.contains(placeholder));
        }
    }

    async fn try_call(
        &mut self,
        caller: &str,
        line: &Line,
        names: &Names,
        ids: &Ids,
    ) -> HttpAnswer {
        let fill = |text: &str| {
            let text = text.replace('~', names.prefix).replace('^', names.team);
            let text = text.replace("<node>", names.nodes[0]);
            ids.iter().fold(text, |text, (placeholder, id)| text.replace(placeholder, id))
        };
        let target = fill(line.target);
        let answer = self.world.call(caller, (line.method, &target), &fill(line.body)).await;
        let HttpAnswer { status, headers, body, .. } = &answer;
        let body = masked(body, "\"token\":\"cronclave_", '"');
        let subject = format!("{}: {} {target}", caller.trim_start_matches("web/"), line.method);
        self.seen.push(Seen { subject, text: format!("{status} {body}\n{headers}"), wrong: None });
        answer
    }

    fn take_events(&mut self, events: &mut BodyDataStream) {
        let mut text = String::new();
        while let Some(Some(Ok(piece))) = self.world.poll(events.next()) {
            // Comments keep the connection open, by the real clock.
            if !piece.starts_with(b":") {
                text += &masked(&String::from_utf8_lossy(&piece), "id: 1-", '\n');
            }
        }
        self.seen.push(Seen { subject: "events".to_owned(), text, wrong: None });
    }

    /// Takes the events, the notifications, and what the team's node has received.
    fn take_messages(&mut self, events: &mut BodyDataStream) {
        self.take_events(events);
        let (subject, text) =
            ("notifications".into(), std::mem::take(&mut self.world.notifications));
        self.seen.push(Seen { subject, text, wrong: None });
        let (text, has_word) = self.world.take_received(self.other.word);
        let wrong = has_word.then(|| "the gossip has more of other nodes than names".to_owned());
        self.seen.push(Seen { subject: "node".to_owned(), text, wrong });
    }
}

/// Removes what lies between the first `start` and the next `end`.
fn masked(text: &str, start: &str, end: char) -> String {
    let parts =
        text.split_once(start).and_then(|(before, it)| Some((before, it.split_once(end)?.1)));
    parts.map_or_else(|| text.to_owned(), |(before, after)| format!("{before}{start}*{end}{after}"))
}
