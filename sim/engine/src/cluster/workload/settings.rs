//! Requests about the settings of a cluster. Some are not allowed, such as deleting a role that a
//! token has.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::fuzzing::zone_rules::fixed_offset;
use cronclave_core::id::{ClusterId, NodeName};
use cronclave_core::jobs::access::{AccessChange, Rank, Role, Token};
use cronclave_core::jobs::calendars::{Calendar, Days};
use cronclave_core::jobs::nodes::NodeChange;
use cronclave_core::jobs::notifications::{Notify, Occasion};
use cronclave_core::jobs::options::{CatchUp, Misfire};
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::jobs::teams::Team;
use cronclave_core::node::request::{Request, Write};
use cronclave_core::schedule::{Replaces, ZoneUpdate};
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;

use super::{Client, teams};
use crate::cluster::Sim;
use crate::cluster::clients::Requester;
use crate::cluster::machine::host_name;
use crate::plan::CHANGING_ZONE;

/// The labels of jobs and steps, for limits and pauses.
pub(in crate::cluster) const LABELS: [(&str, &str); 3] =
    [("db", "main"), ("db", "spare"), ("api", "main")];

/// The calendar that most jobs with one have.
pub(in crate::cluster) const CALENDAR: &str = "holidays";

/// The day on which simulations begin, a Monday.
pub(in crate::cluster) const TODAY: Days = Days::Yearly { month: 11, day: 23 };

/// Names of roles that are not built in.
const ROLES: [&str; 2] = ["backup", "deploy"];

impl Client<'_> {
    /// Returns the name of a setting: with a prefix if the client works for a team.
    fn own(&mut self, name: &str) -> String {
        self.own_team_mostly().map_or_else(|| name.to_owned(), |team| format!("t{team}-{name}"))
    }

    pub(super) fn label(&mut self) -> (String, &'static str) {
        let (key, value) = self.pick(&LABELS);
        (if self.happens(30) { self.own(key) } else { key.to_owned() }, value)
    }

    /// Returns a label as limits and pauses name it, with its value or without.
    pub(super) fn selector(&mut self) -> String {
        let (key, value) = self.label();
        if self.happens(50) { key } else { format!("{key}={value}") }
    }

    pub(super) fn limit<T>(&mut self, make: fn(String, Option<u32>) -> T) -> T {
        let label = self.selector();
        // Only the cluster's admin sets a limit that teams share.
        if !label.contains('-') && self.happens(90) {
            self.team = None;
        }
        make(label, self.pick(&[None, Some(1), Some(1), Some(2), Some(4), Some(100)]))
    }

    pub(super) fn calendar<T>(&mut self, make: fn(String, Option<Arc<Calendar>>) -> T) -> T {
        let name = self.pick(&[CALENDAR, CALENDAR, "rest"]);
        let days = vec![if self.happens(30) { TODAY } else { Days::Weekly(self.pick(&[1, 5, 6])) }];
        make(self.own(name), self.happens(80).then(|| Arc::new(Calendar { days })))
    }

    pub(super) fn misfire(&mut self) -> Misfire {
        Misfire {
            policy: self.happens(40).then(|| self.pick(&CatchUp::ALL)),
            grace: self.happens(20).then(|| Duration::from_secs(self.draws.number(8..=60))),
            max: self.happens(20).then(|| self.number(1..=4)),
        }
    }

    pub(super) fn zone(&mut self) -> String {
        self.pick(&["UTC", "Europe/Berlin", "Asia/Kolkata", "America/New_York"]).to_owned()
    }

    /// Moves the clocks of a country by a minute, or by an hour.
    pub(super) fn zone_rules(&mut self) -> Write {
        use Replaces::{Any, NotNewer, Older};
        let hours = self.pick(&[-8, -8, -8, -8, -8, -8, -7, -9]);
        let offset = hours * 3_600 + self.pick(&[-60, 0, 0, 60]);
        // Releases mostly get newer, but a server with an old one offers it too.
        let year = (2_100 + self.op.0 / 10).min(9_000) - self.draws.number(0..=2);
        let rules = fixed_offset(&format!("{year}a"), CHANGING_ZONE, offset);
        let replaces = self.pick(&[Older, Older, NotNewer, Any]);
        Write::ZoneRules(Arc::new(ZoneUpdate::new(rules, "the simulation".to_owned(), replaces)))
    }

    pub(super) fn secret_name(&mut self) -> String {
        let name = self.pick(&["key", "key", "password"]);
        self.own(name)
    }

    /// Sets a secret for all jobs or for some, or deletes it.
    pub(super) fn secret(&mut self) -> Write {
        let jobs = Vec::from_iter(self.happens(40).then(|| "*1*".to_owned()));
        let sealed = self.op.0.to_le_bytes().to_vec();
        let secret = Arc::new(Secret { sealed, jobs, set: self.wall, users: None });
        let (name, secret) = (self.secret_name(), self.happens(80).then_some(secret));
        Write::Rule(ClusterRule::Secret { name, secret })
    }

    /// Saves or deletes the notification rule for all results and all missed runs.
    pub(super) fn notify(&mut self) -> Write {
        let after_failures = self.uses("after-failures", Level(10)).then(|| self.number(2..=3));
        let rule = Notify {
            on: vec![Occasion::Success, Occasion::Failure, Occasion::Missed],
            jobs: Vec::new(),
            labels: Vec::new(),
            channel: "webhook".to_owned(),
            settings: StringMap::default(),
            gap: Duration::from_secs(self.draws.number(1..=5)),
            after_failures,
        };
        let (name, rule) = (self.own("all"), self.happens(85).then(|| Arc::new(rule)));
        Write::Rule(ClusterRule::Notify { name, rule })
    }

    pub(super) fn role(&mut self) -> Role {
        let jobs = if self.happens(40) { &["*job-0*", "*job-1*", "*job-2*"][..] } else { &[] };
        let jobs = jobs.iter().map(|it| (*it).to_owned()).collect();
        Role { rank: self.pick(&Rank::ALL), jobs, labels: Vec::new(), teams: Vec::new() }
    }

    pub(super) fn set_role(&mut self) -> AccessChange {
        let name = self.pick(&ROLES).to_owned();
        match self.happens(75) {
            true => AccessChange::SetRole { name, role: self.role() },
            false => AccessChange::DropRole { name },
        }
    }

    pub(super) fn token(&mut self) -> AccessChange {
        let (name, role) = match (self.own_team_mostly(), self.own_team_mostly()) {
            (Some(owner), Some(team)) => (
                format!("t{owner}/more"),
                self.pick(&["admin".to_owned(), format!("t{team}:editor")]),
            ),
            _ => {
                let role = self.pick(&[ROLES[0], ROLES[1], "editor"]);
                (format!("token-{}", self.number(0..=1)), role.to_owned())
            }
        };
        let age = Duration::from_secs(self.draws.number(0..=60));
        match self.number(0..=5) {
            0 => AccessChange::Revoke { name },
            // A restore does this after it has brought the tokens.
            1 if age.as_secs() > 50 && self.state.level() >= Level(10) => {
                AccessChange::Succeed(ClusterId(age.as_secs()))
            }
            // Servers report the use of a token in any order.
            1 => AccessChange::Used { name, at: self.wall - age },
            2 => self.grant(name, role, Some(age)),
            _ => self.grant(name, role, None),
        }
    }

    fn grant(&self, name: String, role: String, lasts: Option<Duration>) -> AccessChange {
        let hash = std::array::from_fn(|at| self.op.0.to_le_bytes()[at % 8]);
        let (created, expires) = (self.wall, lasts.map(|lasts| self.wall + lasts));
        AccessChange::Grant { name, token: Token { hash, role, created, expires, used: None } }
    }

    /// Returns what the cluster's admin has to do before a member of `team` can work.
    pub(super) fn found_team(&mut self, team: usize) -> Option<Write> {
        if self.state.teams().get(&format!("t{team}")).is_none() {
            return Some(self.set_team(team));
        }
        let (name, role) = (format!("t{team}/ci"), format!("t{team}:admin"));
        let is_missing = !self.state.access().tokens.contains_key(&name);
        is_missing.then(|| Write::Access(self.grant(name, role, None)))
    }

    pub(super) fn change_team(&mut self) -> Option<Write> {
        let team = self.draws.index(teams(self.options));
        if self.happens(90) {
            self.team = None;
        }
        let delete = Write::Access(AccessChange::SetTeam { name: format!("t{team}"), team: None });
        let write = if self.happens(10) { delete } else { self.set_team(team) };
        (self.features.get("team") > 0).then_some(write)
    }

    fn set_team(&mut self, number: usize) -> Write {
        let (name, mut team) = (format!("t{number}"), Team::default());
        team.prefixes = vec![format!("{name}-")];
        if number < self.options.agents && self.happens(35) {
            team.nodes.push(host_name(self.options.servers + number));
        }
        if self.happens(if team.nodes.is_empty() { 95 } else { 50 }) {
            team.account.clone_from(&name);
        }
        if self.happens(50) {
            team.quotas.jobs = self.one_of([2, 3, 5]);
            team.quotas.runs = self.one_of([1, 2, 4]);
            team.quotas.runs_per_minute = self.one_of([15, 40, 1_000]);
        }
        Write::Access(AccessChange::SetTeam { name, team: Some(Arc::new(team)) })
    }

    /// Drains, resumes or forgets an agent.
    pub(super) fn drain(&mut self) -> Option<Write> {
        let agent = self.options.servers + self.one_of(0..self.options.agents)?;
        let lasts = self.happens(85).then(|| Duration::from_secs(self.draws.number(2..=12)));
        let drain = NodeChange::Drain { lasts, reason: "new kernel".to_owned() };
        let change = self.pick(&[drain.clone(), drain, NodeChange::Resume, NodeChange::Forget]);
        Some(Write::Node(NodeName::new(host_name(agent)).ok()?, change))
    }
}

impl Sim {
    /// Revokes the certificate of the agent on `host`.
    pub(in crate::cluster) fn expel(&mut self, host: usize) {
        self.machines[host].is_expelled = true;
        let node = self.machines[host].config.name.clone();
        let write = Write::Access(AccessChange::Expel { node, at: self.wall() });
        let via = self.draws.admin.index(self.options.servers);
        self.ask(Requester::Nobody, via, |_, _| Request::Write(write));
    }

    /// Stops an expelled agent, and gives it a new certificate for its next start.
    pub(in crate::cluster) fn certify(&mut self, host: usize) {
        if std::mem::take(&mut self.machines[host].is_expelled) {
            self.exit(host, "it gets a new certificate");
            self.machines[host].certified = self.wall() + Duration::from_micros(1);
        }
    }
}
