//! The checker `teams`: what teams that share a cluster expect of it.
//!
//! - A member changes nothing of another team, and gives nobody more rights than it has.
//! - A job runs on its team's nodes, without the rights of the node, and with no other team's
//!   secret.
//! - A job follows one of another team only while that is shared with it.
//! - A team's notification rule hears only of the team's jobs.
//! - No team exceeds its quotas, and teams take turns at a limit that they share.
//!
//! It does not ask the product whose something is: in the simulator, a name begins with its team.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::history::change::Change;
use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::definitions::{Definition, Item, Key};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::state::State;
use cronclave_core::state::command::Stamped;

use crate::check::applied_entry::AppliedEntry;
use crate::check::violations::{Count, Judge, Verdict};

/// The label whose limit of one run all teams share.
pub(crate) const SHARED_LABEL: &str = "db";

/// How often another team may get a shared limit while a run waits for it. The leader may have
/// decided once before it knew of that run.
const TURNS_MAX: u32 = 2;

/// What the admin of a simulated cluster gives to a team, and never changes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TeamSetup {
    /// The machine of its own node.
    pub(crate) host: Option<usize>,
    pub(crate) has_account: bool,
    pub(crate) has_quotas: bool,
}

impl TeamSetup {
    /// Returns the set-up of the team `t{team}`. Every other team has one of the agents.
    pub(crate) fn of(team: u8, servers: usize) -> Self {
        let host = team.is_multiple_of(2).then(|| servers + usize::from(team / 2));
        Self { host, has_account: !team.is_multiple_of(4), has_quotas: matches!(team % 4, 0 | 3) }
    }
}

/// Returns the number of the team of a name such as `t1-key` or `t1/ci`.
fn team_of(name: &str) -> Option<u8> {
    name.strip_prefix('t')?.split(['-', '/']).next()?.parse().ok()
}

#[derive(Debug)]
pub(crate) struct TeamRules {
    count: Count,
    /// The number of servers, and of teams.
    size: (usize, u8),
    /// The runs that have got a node.
    begun: BTreeSet<ExecutionId>,
    /// The number of runs that have begun, by team and minute.
    starts: BTreeMap<(u8, i64), u32>,
    /// How often the second team has got the shared limit since the first one waits for it.
    overtaken: BTreeMap<(u8, u8), u32>,
}

impl TeamRules {
    pub(crate) fn new(size: (usize, u8)) -> Self {
        let (begun, starts, overtaken) = Default::default();
        Self { count: Count::new("teams"), size, begun, starts, overtaken }
    }

    /// A log entry was applied to the state `before`.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        entry: &Stamped,
    ) {
        let by = entry.by.as_ref().filter(|by| by.credential.is_some());
        if let Some(team) = by.and_then(|by| team_of(&by.name)) {
            self.check_member(judge, (before, applied), team);
        }
        let state = applied.state;
        let mut starters = Vec::new();
        for record in state.assigned() {
            if self.begun.insert(record.group) {
                starters.push(record);
            }
        }
        for record in &starters {
            self.check_quotas(judge, state, record);
        }
        self.check_turns(judge, (before, state), &starters);
        for (rule, queue) in state.outlets() {
            let foreign = queue.waiting.iter().find(|it| team_of(it.job.as_str()) != team_of(rule));
            self.count.check(judge, foreign.is_none(), || format!("{rule} hears of {foreign:?}"));
        }
    }

    /// Checks what the write of a member of `team` has done.
    fn check_member(
        &mut self,
        judge: &mut Judge,
        (before, applied): (&State, &AppliedEntry<'_>),
        team: u8,
    ) {
        let state = applied.state;
        let (old, new) = (items(before), items(state));
        let keys: BTreeSet<&Key> = old.keys().chain(new.keys()).collect();
        for key in keys.into_iter().filter(|key| old.get(key) != new.get(key)) {
            // A job that has lost the parent which this team had shared with it is disabled.
            let parents = old.get(key).and_then(Item::job).map(|it| &it.rules().parents[..]);
            let is_detached =
                parents.unwrap_or_default().iter().any(|it| team_of(it.as_str()) == Some(team))
                    && new.get(key).and_then(Item::job).is_some_and(|job| job.disabled);
            let is_own = team_of(&key.name) == Some(team) && !is_team(new.get(key));
            self.count.check(judge, is_own || is_detached, || format!("t{team} has changed {key}"));
        }
        for (name, token) in &state.access().tokens {
            let role = token.role.split_once(':').and_then(|(team, _)| team_of(team));
            self.count.check(judge, role == team_of(name), || format!("{name} is {}", token.role));
        }
        for job in state.jobs() {
            let name = job.spec.name.as_str();
            for parent in job.spec.rules().parents.iter().filter_map(|it| state.job(it)) {
                let mut teams = parent.spec.rules().shared_with.iter().map(|it| team_of(it));
                let may = team_of(parent.spec.name.as_str()) == team_of(name)
                    || teams.any(|it| it == team_of(name));
                self.count.check(judge, may, || format!("{name} follows {}", parent.spec.name));
            }
        }
        let is_cancelled =
            |it: &Execution| it.course.cancelled.is_some() || it.outcome == Outcome::Cancelled;
        for record in before.open().filter(|it| team_of(it.job.as_str()) != Some(team)) {
            let is_same =
                applied.find(record.id).is_some_and(|it| is_cancelled(it) == is_cancelled(record));
            self.count.check(judge, is_same, || format!("t{team} has ended {}", record.id));
        }
        let jobs = |state: &State| {
            state.jobs().filter(|it| team_of(it.spec.name.as_str()) == Some(team)).count()
        };
        let most = state.teams().get(&format!("t{team}")).and_then(|it| it.quotas.jobs);
        let is_within = most.is_none_or(|most| jobs(state) <= jobs(before).max(most as usize));
        self.count.check(judge, is_within, || format!("t{team} has {} jobs", jobs(state)));
        let forgets =
            |it: &&Change| matches!(it, Change::Forget(job) if team_of(job.as_str()) != Some(team));
        let lost = applied.changes.iter().find(forgets);
        self.count.check(judge, lost.is_none(), || format!("t{team} has caused {lost:?}"));
    }

    /// Checks the quotas of a team after the run of `record` has begun.
    fn check_quotas(&mut self, judge: &mut Judge, state: &State, record: &Execution) {
        let Some(team) = team_of(record.job.as_str()) else { return };
        let Some(quotas) = state.teams().get(&format!("t{team}")).map(|it| it.quotas) else {
            return;
        };
        let own = state.open().filter(|it| team_of(it.job.as_str()) == Some(team));
        let runs: BTreeSet<_> =
            own.map(|it| it.group).filter(|it| self.begun.contains(it)).collect();
        let starts = self.starts.entry((team, state.last_stamp().as_secs() / 60)).or_default();
        *starts += 1;
        let starts = *starts;
        let is_within = quotas.runs.is_none_or(|most| runs.len() <= most as usize)
            && quotas.runs_per_minute.is_none_or(|most| starts <= most);
        self.count.check(judge, is_within, || {
            format!(
                "{} is run {starts} of t{team} in its minute, beside {runs:?}: {quotas:?}",
                record.id
            )
        });
    }

    /// Checks that no team gets the shared limit again and again while another one waits for it.
    fn check_turns(
        &mut self,
        judge: &mut Judge,
        (before, state): (&State, &State),
        starters: &[&Arc<Execution>],
    ) {
        let of_db = |it: &&Arc<Execution>| it.job.as_str().ends_with(SHARED_LABEL);
        let teams = |records: Vec<&Arc<Execution>>| -> BTreeSet<u8> {
            records.into_iter().filter(of_db).filter_map(|it| team_of(it.job.as_str())).collect()
        };
        let started = teams(starters.iter().copied().filter(|it| !it.course.is_forced).collect());
        let served = teams(starters.to_vec());
        let (waited, waits) = (teams(before.waiting().collect()), teams(state.waiting().collect()));
        // Nothing else holds these teams back: they have no quotas, and can use the leader's node.
        let is_free = |team: &u8| {
            let setup = TeamSetup::of(*team, self.size.0);
            setup.has_account && !setup.has_quotas && !served.contains(team)
        };
        let waiting: BTreeSet<u8> = waited.intersection(&waits).copied().filter(is_free).collect();
        self.overtaken.retain(|(team, _), _| waiting.contains(team));
        for (team, other) in waiting.iter().flat_map(|it| started.iter().map(|other| (*it, *other)))
        {
            let times = self.overtaken.entry((team, other)).or_default();
            *times += 1;
            let times = *times;
            self.count.check(judge, times <= TURNS_MAX, || {
                format!("t{other} has got the shared limit {times} times while t{team} waits")
            });
        }
    }

    /// A process has got these instructions on the machine `host`.
    pub(crate) fn on_launch(&mut self, judge: &mut Judge, spec: &LaunchSpec, host: usize) {
        let Some(team) = team_of(spec.job.as_str()) else { return };
        let (servers, teams) = self.size;
        let owner = (0..teams).find(|it| TeamSetup::of(*it, servers).host == Some(host));
        let may_run = owner.map_or(TeamSetup::of(team, servers).has_account, |it| it == team);
        self.count.check(judge, may_run, || format!("{} runs on n{}", spec.job, host + 1));
        let is_confined = spec.confinement.as_ref().is_some_and(|it| {
            owner.is_some() || (it.is_shared && team_of(&it.account) == Some(team))
        });
        self.count.check(judge, is_confined, || {
            format!("{} runs on n{} with {:?}", spec.job, host + 1, spec.confinement)
        });
        let foreign = spec.secrets.keys().find(|name| team_of(name) != Some(team));
        self.count.check(judge, foreign.is_none(), || format!("{} gets {foreign:?}", spec.job));
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

fn is_team(item: Option<&Item>) -> bool {
    item.is_some_and(|item| matches!(item.definition, Definition::Team(..)))
}

/// Returns all jobs, settings, secrets and tokens.
fn items(state: &State) -> BTreeMap<Key, Item> {
    let secrets = state.secrets().map(|(name, _)| Definition::Secret(name.clone(), None));
    let tokens = state.access().tokens.keys().map(|name| Definition::Token(name.clone(), None));
    let all = state.items().chain(secrets.chain(tokens).map(|like| state.item(&like)));
    all.map(|item| (item.key(), item)).collect()
}
