//! Teams, which share a cluster and cannot reach each other: [`Team`], [`Teams`].
//!
//! A team owns the names that begin with one of its prefixes: those of jobs, secrets, notification
//! rules, calendars and limits. So the name alone says whose something is, and a request for a name
//! of another team can be rejected without a look at what exists.
//!
//! **Invariants**
//! - No prefix begins with another one, and no name of a node matches the patterns of two teams.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::collections::insertion::InsertAll as _;
use crate::id::{JobName, NodeName};
use crate::model::restrictions::Restrictions;
use crate::model::wildcard::{matches, overlap};

/// The most teams of a cluster.
pub const TEAMS_MAX: usize = 1_000;

/// The most prefixes of a team, and the most patterns for its nodes.
const PARTS_MAX: usize = 64;

/// The most bytes of the name of a team, of a prefix, and of an account.
const NAME_LEN_MAX: usize = 64;

/// The most bytes of a pattern for nodes.
const PATTERN_LEN_MAX: usize = 256;

/// What a team owns, and how much it may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Team {
    /// The beginnings of its names.
    pub prefixes: Vec<String>,
    /// Patterns for the names of its nodes; `*` matches any text.
    pub nodes: Vec<String>,
    /// The account of its jobs. Without one, they do not run on nodes that belong to no team.
    pub account: String,
    /// How much it may use.
    pub quotas: Quotas,
}

/// How much a team may use. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Quotas {
    /// The most jobs.
    pub jobs: Option<u32>,
    /// The most runs in progress. Of a workflow, each step and each element counts as a run.
    pub runs: Option<u32>,
    /// The most runs that start in one minute of the cluster's clock.
    pub runs_per_minute: Option<u32>,
    /// The most bytes of output that the execution history gets in one day (UTC).
    pub output_per_day: Option<u64>,
}

impl Team {
    /// Returns the team as it is stored under `name`: with sorted lists, and without prefixes that
    /// a shorter one includes.
    ///
    /// # Errors
    /// If a part of it is not valid. The text says which.
    pub fn checked(mut self, name: &str) -> Result<Self, String> {
        check_word("name of a team", name)?;
        if self.prefixes.is_empty() {
            return Err(format!("the team {name} needs a prefix, such as {name}-"));
        }
        if self.prefixes.len().max(self.nodes.len()) > PARTS_MAX {
            return Err(format!("a team has at most {PARTS_MAX} prefixes and {PARTS_MAX} nodes"));
        }
        self.prefixes.iter().try_for_each(|prefix| check_word("prefix", prefix))?;
        self.prefixes.sort();
        self.prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter.as_str()));
        let is_odd = |c: char| c.is_control() || c.is_whitespace();
        let is_bad =
            |it: &&String| !(1..=PATTERN_LEN_MAX).contains(&it.len()) || it.contains(is_odd);
        if let Some(pattern) = self.nodes.iter().find(is_bad) {
            return Err(format!("node {pattern:?} is not valid: expected a name, or one with *"));
        }
        self.nodes.sort();
        self.nodes.dedup();
        check_account(&self.account)?;
        Ok(self)
    }

    /// Returns whether a name is the team's.
    pub fn owns(&self, name: &str) -> bool {
        self.prefixes.iter().any(|prefix| name.starts_with(prefix.as_str()))
    }

    /// Returns its prefixes, and the text before the first `*` of each pattern for nodes.
    fn starts(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().chain(&self.nodes).filter_map(|it| it.split('*').next())
    }

    /// Returns what this team and `other` would both have.
    fn shares_with(&self, other: &Self) -> Option<String> {
        let prefix = || {
            let own = self.prefixes.iter().find(|it| other.owns(it));
            own.or_else(|| other.prefixes.iter().find(|it| self.owns(it)))
        };
        let node = || self.nodes.iter().find(|own| other.nodes.iter().any(|it| overlap(own, it)));
        let account = Some(&self.account).filter(|it| !it.is_empty() && **it == other.account);
        (prefix().map(|prefix| format!("names that begin with {prefix}")))
            .or_else(|| node().map(|pattern| format!("nodes that match {pattern}")))
            .or_else(|| account.map(|account| format!("the account {account}")))
    }
}

fn check_word(what: &str, text: &str) -> Result<(), String> {
    let is_legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_';
    if (1..=NAME_LEN_MAX).contains(&text.len()) && text.chars().all(is_legal) {
        return Ok(());
    }
    Err(format!(
        "{what} {text:?} is not valid: expected 1 to {NAME_LEN_MAX} lower-case letters, digits, \
         dashes and underscores"
    ))
}

fn check_account(account: &str) -> Result<(), String> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if account.len() > NAME_LEN_MAX || !account.chars().all(is_legal) {
        return Err(format!("account {account:?} is not valid: expected the name of a user"));
    }
    // Jobs of restricted roles run as nobody.
    if ["root", "nobody"].contains(&account) || matches!(account.parse(), Ok(0_u32 | 65_534)) {
        return Err(format!("a team cannot have the account {account}: create one for it alone"));
    }
    Ok(())
}

impl fmt::Display for Team {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "prefixes {}", self.prefixes.join(", "))?;
        if !self.nodes.is_empty() {
            write!(f, "; nodes {}", self.nodes.join(", "))?;
        }
        if !self.account.is_empty() {
            write!(f, "; account {}", self.account)?;
        }
        let Quotas { jobs, runs, runs_per_minute, output_per_day } = self.quotas;
        let quotas = [
            (jobs.map(u64::from), "jobs"),
            (runs.map(u64::from), "runs at once"),
            (runs_per_minute.map(u64::from), "runs per minute"),
            (output_per_day, "bytes of output per day"),
        ];
        let mut set = quotas.into_iter().filter_map(|(most, what)| Some((most?, what)));
        set.try_for_each(|(most, what)| write!(f, "; at most {most} {what}"))
    }
}

/// All teams of a cluster. A clone is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(String, Arc<Team>)>", into = "Vec<(String, Arc<Team>)>")]
pub struct Teams(Option<Arc<Index>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Index {
    by_name: OrdMap<String, Arc<Team>>,
    /// The name of the team of each prefix.
    by_prefix: OrdMap<String, String>,
    /// The [`Team::starts`] of each team, with its name.
    starts: OrdSet<(String, String)>,
}

impl Index {
    fn set(&mut self, name: &str, team: Option<&Arc<Team>>) {
        let entry = |start: &str| (start.to_owned(), name.to_owned());
        if let Some(old) = self.by_name.remove(name) {
            old.prefixes.iter().for_each(|prefix| drop(self.by_prefix.remove(prefix)));
            old.starts().for_each(|start| drop(self.starts.remove(&entry(start))));
        }
        if let Some(team) = team {
            self.by_prefix.extend(team.prefixes.iter().map(|prefix| entry(prefix)));
            self.starts.extend(team.starts().map(entry));
            self.by_name.insert(name.to_owned(), Arc::clone(team));
        }
    }

    /// Returns the teams with a start that begins with one of `team`, or is the beginning of one.
    fn similar_to(&self, team: &Team) -> BTreeSet<&str> {
        let from = |start: &str| self.starts.range((start.to_owned(), String::new())..);
        let own: BTreeSet<&str> = team.starts().insert_all();
        let heads = own.iter().flat_map(|it| it.char_indices().map(|(at, _)| &it[..at]));
        let heads: BTreeSet<&str> = heads.insert_all();
        let longer =
            own.iter().flat_map(|own| from(own).take_while(move |it| it.0.starts_with(own)));
        let shorter = heads.iter().flat_map(|head| from(head).take_while(move |it| it.0 == *head));
        longer.chain(shorter).map(|(_, name)| name.as_str()).insert_all()
    }

    fn into_teams(self) -> Teams {
        Teams((!self.by_name.is_empty()).then(|| Arc::new(self)))
    }
}

impl From<Vec<(String, Arc<Team>)>> for Teams {
    fn from(teams: Vec<(String, Arc<Team>)>) -> Self {
        let mut index = Index::default();
        teams.iter().for_each(|(name, team)| index.set(name, Some(team)));
        index.into_teams()
    }
}

impl From<Teams> for Vec<(String, Arc<Team>)> {
    fn from(teams: Teams) -> Self {
        teams.iter().map(|(name, team)| (name.to_owned(), Arc::clone(team))).collect()
    }
}

impl Teams {
    /// Returns the teams, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Arc<Team>)> {
        self.0.iter().flat_map(|index| &index.by_name).map(|(name, team)| (name.as_str(), team))
    }

    /// Returns whether there is no team.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the team that is called `team`.
    pub fn get(&self, team: &str) -> Option<&Arc<Team>> {
        self.0.as_ref()?.by_name.get(team)
    }

    /// Returns the name of the team that owns a job, secret, notification rule, calendar or limit.
    pub fn owner_of(&self, name: &str) -> Option<&str> {
        self.prefix_of(name).map(|(_, team)| team)
    }

    /// Returns the team that owns a job, with its name.
    pub fn of_job(&self, job: &JobName) -> Option<(&str, &Team)> {
        let name = self.owner_of(job.as_str())?;
        Some((name, self.get(name)?))
    }

    /// Returns whether `name` belongs to a team, and `user` does not belong to the same one.
    pub fn is_foreign(&self, name: &str, user: &str) -> bool {
        self.owner_of(name).is_some_and(|team| self.owner_of(user) != Some(team))
    }

    /// Returns the prefix with which a name begins, and the name of its team.
    #[doc(hidden)]
    pub fn prefix_of(&self, name: &str) -> Option<(&str, &str)> {
        let up_to = (Bound::Unbounded, Bound::Included(name));
        let (prefix, team) = self.0.as_ref()?.by_prefix.range::<_, str>(up_to).next_back()?;
        name.starts_with(prefix.as_str()).then_some((prefix, team))
    }

    /// Returns the first prefix that sorts after `name`.
    #[doc(hidden)]
    pub fn prefix_after(&self, name: &str) -> Option<&str> {
        let after = (Bound::Excluded(name), Bound::Unbounded);
        Some(self.0.as_ref()?.by_prefix.range::<_, str>(after).next()?.0)
    }

    /// Returns why `team` cannot be saved as `name` beside the other teams.
    pub fn conflict(&self, name: &str, team: &Team) -> Option<String> {
        let similar = self.0.as_ref()?.similar_to(team);
        let has_account = |its: &Team| !its.account.is_empty() && its.account == team.account;
        let near = self.iter().filter(|(other, its)| similar.contains(other) || has_account(its));
        near.filter(|(other, _)| *other != name).find_map(|(other, its)| {
            Some(format!("the team {other} already has {}", team.shares_with(its)?))
        })
    }

    /// Returns the teams after `name` is saved as `team`, or deleted.
    #[must_use]
    pub fn with(&self, name: &str, team: Option<&Arc<Team>>) -> Self {
        let mut index = self.0.as_deref().cloned().unwrap_or_default();
        index.set(name, team);
        index.into_teams()
    }
}

/// Whose jobs a node runs. The default is a node of a cluster without teams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audience {
    teams: Teams,
    team: Option<String>,
    refuses_jobs: bool,
    restrictions: Option<Arc<Restrictions>>,
}

impl Audience {
    /// Returns the audience of a node. `by_token` is the team that its certificate names, which
    /// comes before the patterns for its name.
    pub fn new(teams: &Teams, node: &NodeName, by_token: Option<&str>, runs_jobs: bool) -> Self {
        let has_it = |team: &Team| team.nodes.iter().any(|it| matches(it, node.as_str()));
        let by_name = || teams.iter().find(|(_, team)| has_it(team)).map(|(name, _)| name);
        let team = by_token.or_else(by_name).map(str::to_owned);
        Self { teams: teams.clone(), team, refuses_jobs: !runs_jobs, restrictions: None }
    }

    /// Returns the audience of a node that has reported what it refuses.
    #[doc(hidden)]
    #[must_use]
    pub fn restricted(self, restrictions: Option<&Arc<Restrictions>>) -> Self {
        Self { restrictions: restrictions.cloned(), ..self }
    }

    /// Returns what the node refuses; `None` if its version does not report that.
    #[doc(hidden)]
    pub fn restrictions(&self) -> Option<&Arc<Restrictions>> {
        self.restrictions.as_ref()
    }

    /// Returns the account of the team of a job, which may be empty.
    pub(super) fn account_of(&self, job: &JobName) -> Option<&str> {
        Some(&self.teams.of_job(job)?.1.account)
    }

    /// Returns the name of the node's team; `None` for a shared node.
    pub fn team(&self) -> Option<&str> {
        self.team.as_deref()
    }

    /// Returns whether the node runs any jobs: the setting `run-jobs`.
    pub fn runs_jobs(&self) -> bool {
        !self.refuses_jobs
    }

    /// Returns whether the node runs jobs of `team`, or with `None` those that belong to no team.
    pub fn serves(&self, team: Option<&str>) -> bool {
        let has_account = |team| self.teams.get(team).is_some_and(|it| !it.account.is_empty());
        match (self.team(), team) {
            _ if self.refuses_jobs => false,
            (Some(own), team) => team == Some(own),
            (None, team) => team.is_none_or(has_account),
        }
    }

    /// Returns whether the node may run a job, whatever their tags are.
    pub fn takes(&self, job: &JobName) -> bool {
        self.serves(self.team_of(job))
    }

    /// Returns the team of a job.
    #[doc(hidden)]
    pub fn team_of(&self, job: &JobName) -> Option<&str> {
        self.teams.owner_of(job.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_finds_each_conflict_and_forgets_a_replaced_team() {
        let nodes = ["a", "ab", "a*", "ab*c", "*c", "b*", "n1", "n*"];
        let all = ["a", "ab", "b", "c"].into_iter().flat_map(|prefix| {
            let prefixes = move || vec![prefix.to_owned()];
            nodes.map(|it| Team { prefixes: prefixes(), nodes: vec![it.into()], ..Team::default() })
        });
        let (all, mut teams) = (all.map(Arc::new).collect::<Vec<_>>(), Teams::default());
        for old in &all {
            teams = teams.with("old", Some(old));
            assert_eq!(teams, Teams::default().with("old", Some(old)));
            for new in &all {
                assert_eq!(teams.conflict("new", new).is_some(), new.shares_with(old).is_some());
            }
        }
    }
}
