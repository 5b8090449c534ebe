//! Clients of a cluster with teams. The option `teams` of a plan says how many there are.
//!
//! The cluster's admin sets the teams up and changes their quotas. Members work on what is theirs,
//! and now and then try a name, a secret, a parent or a token of another team.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::access::{AccessChange, Credential, Token};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::json::parse_job;
use cronclave_core::jobs::notifications::{Notify, Occasion};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::jobs::teams::Team;
use cronclave_core::jobs::valid;
use cronclave_core::node::request::{Consistency, Request, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use serde_json::json;

use super::Sim;
use crate::check::observations::OpId;
use crate::check::teams::{SHARED_LABEL, TeamSetup};

/// The names of a team's jobs after its prefix. `db` has the shared label, and `flow` has steps.
const JOBS: [&str; 5] = ["a", "b", "c", "db", "flow"];

impl Sim {
    /// Returns the next request of a client to the server `via`.
    pub(super) fn some_team_request(&mut self, op: OpId, via: usize) -> Request {
        let host = self.machines[via].host.as_deref().filter(|host| host.is_at_rest());
        let state = host.and_then(|host| host.view().state());
        let Some(state) = state.filter(|state| state.level() >= Level::TEAMS) else {
            return Request::Read(Consistency::Linearizable);
        };
        let team = self.some_team();
        if let Some(write) = self.admin_write(&state, team) {
            return Request::Write(write);
        }
        let hash = [team + 1; 32];
        let (name, from) = (format!("t{team}/ci"), format!("op-{}", op.0));
        let by = Author { name, from, credential: Some(Credential::of(&hash)) };
        match self.member_write(&state, team, op) {
            Some(write) => Request::WriteBy(Arc::new(by), write),
            None => Request::Read(Consistency::Linearizable),
        }
    }

    fn some_team(&mut self) -> u8 {
        self.draws.load.index(self.options.teams.into()) as u8
    }

    /// Returns a name of `team`, or seldom of any team.
    fn name_for(&mut self, team: u8, rest: &str) -> String {
        let team = if self.happens(15) { self.some_team() } else { team };
        format!("t{team}-{rest}")
    }

    /// Returns what the cluster's admin has to do before a member of `team` can work, or does now.
    fn admin_write(&mut self, state: &State, team: u8) -> Option<Write> {
        // Until a team exists, its node is a shared one. So all teams come first.
        let missing =
            (0..self.options.teams).find(|it| state.teams().get(&format!("t{it}")).is_none());
        let team = missing.unwrap_or(team);
        let (name, setup) = (format!("t{team}"), TeamSetup::of(team, self.options.servers));
        if state.teams().get(&name).is_none() || self.happens(3) {
            let mut it = Team::default();
            it.prefixes = vec![format!("{name}-")];
            it.nodes.extend(setup.host.map(|host| format!("n{}", host + 1)));
            it.account = if setup.has_account { name.clone() } else { String::new() };
            if setup.has_quotas {
                it.quotas.jobs = self.one_of(&[3, 5]);
                it.quotas.runs = self.one_of(&[1, 2, 4]);
                it.quotas.runs_per_minute = self.one_of(&[15, 40, 1_000]);
            }
            return Some(Write::Access(AccessChange::SetTeam { name, team: Some(Arc::new(it)) }));
        }
        if !state.access().tokens.contains_key(&format!("{name}/ci")) {
            return Some(grant(format!("{name}/ci"), format!("{name}:admin"), team + 1));
        }
        let limit = ClusterRule::Limit { label: SHARED_LABEL.to_owned(), max: Some(1) };
        state.limits().max_of(SHARED_LABEL).is_none().then_some(Write::Rule(limit))
    }

    fn member_write(&mut self, state: &State, team: u8, op: OpId) -> Option<Write> {
        let rest = self.one_of(&JOBS)?;
        let job = JobName::new(&self.name_for(team, rest)).ok()?;
        let setting = self.name_for(team, "key");
        Some(match self.draws.load.number(0..=99) {
            0..=14 => Write::PutJob(Arc::new(self.some_team_job(team, &job, op))),
            _ if state.job(&job).is_none() => {
                Write::PutJob(Arc::new(self.some_team_job(team, &job, op)))
            }
            15..=17 => Write::DeleteJob(job),
            18..=19 => Write::DeleteTree(job),
            20..=22 => Write::ToggleJob(job),
            23..=29 => Write::ForceJob(job),
            30..=33 => {
                let open: Vec<ExecutionId> = state.open().map(|record| record.id).collect();
                Write::Cancel { execution: self.one_of(&open)?, reason: "not needed".to_owned() }
            }
            34..=43 => {
                let sealed = setting.clone().into_bytes();
                let secret = Secret { sealed, jobs: Vec::new(), set: Wall::EPOCH, users: None };
                Write::Rule(ClusterRule::Secret { name: setting, secret: Some(Arc::new(secret)) })
            }
            44..=49 => {
                let rule = Notify {
                    on: vec![Occasion::Failure, Occasion::Missed, Occasion::Success],
                    jobs: Vec::new(),
                    labels: Vec::new(),
                    channel: "webhook".to_owned(),
                    settings: StringMap::default(),
                    gap: Duration::from_secs(5),
                };
                Write::Rule(ClusterRule::Notify { name: setting, rule: Some(Arc::new(rule)) })
            }
            50..=53 => {
                Write::Rule(ClusterRule::Limit { label: setting, max: self.one_of(&[1, 2]) })
            }
            54..=59 => {
                let (owner, other) = (self.some_team(), self.some_team());
                let role = self.one_of(&["admin".to_owned(), format!("t{other}:editor")])?;
                grant(format!("t{owner}/more"), role, 100)
            }
            _ => Write::RunJob(job),
        })
    }

    fn some_team_job(&mut self, team: u8, name: &JobName, op: OpId) -> JobSpec {
        let rest = name.as_str().split_once('-').map_or("", |(_, rest)| rest);
        if rest == "flow" {
            return JobSpec { tags: StringMap::default(), ..self.some_step_job(name, true, op) };
        }
        let mut job = json!({
            "name": name.as_str(),
            "schedule": format!("*/{} * * * * *", self.options.period),
            "executor": "shell",
            "executor_config": { "command": format!("op-{}", op.0) },
            "misfire_grace": "10s",
        });
        if rest == "db" {
            job["metadata"] = json!({ SHARED_LABEL: "" });
        } else {
            job["metadata"] = json!({ self.name_for(team, "key"): "" });
            job["retries"] = json!(self.draws.load.number(0..=1));
            job["concurrency"] = json!(self.one_of(&["allow", "forbid", "queue"]));
            job["executor_config"]["command"] = match self.happens(50) {
                true => json!(format!("op-{} ${{secret:{}}}", op.0, self.name_for(team, "key"))),
                false => json!(format!("op-{}", op.0)),
            };
        }
        let other = self.some_team();
        if rest == "a" && self.happens(70) {
            job["shared_with"] = json!([format!("t{other}")]);
        } else if rest == "c" {
            job["parents"] = json!([format!("t{other}-a")]);
        }
        let spec = parse_job(job.to_string().as_bytes(), &valid::check_schedule);
        spec.unwrap_or_else(|error| panic!("{job} is not valid: {error}"))
    }
}

/// Returns the write that creates a token whose hash has the byte `hash` throughout.
fn grant(name: String, role: String, hash: u8) -> Write {
    let token = Token { hash: [hash; 32], role, created: Wall::EPOCH, expires: None, used: None };
    Write::Access(AccessChange::Grant { name, token })
}
