//! Clients of all roles that change the jobs and settings of a team: transactions of many parts,
//! restores, undos, renames and changes of the key. Their tokens and roles change meanwhile.
//!
//! A client does not care what its role allows, and plans on a state that may be old.

use std::sync::Arc;

use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::dispatch::plan::restore::Backup;
use cronclave_core::dispatch::plan::undo::{Changes, Past};
use cronclave_core::history::audit_entry::Author;
use cronclave_core::history::query::{Select, Subject};
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{AccessChange, Credential, Rank, Role, Token};
use cronclave_core::jobs::calendars::{Calendar, Days};
use cronclave_core::jobs::definitions::{Definition, Edit, Item, Key, PauseOptions};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::options::Rules;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::node::request::{Consistency, Reply, Request, Transaction, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;

use super::clients::{Requester, author};
use super::{Event, Sim};
use crate::check::clients::transactions::backup_of;
use crate::check::observations::{Answer, OpId};
use crate::plan::Range;

/// The name of the team's role, token, calendar, limit and secret, and the beginning of the names
/// of its jobs.
const TEAM: &str = "team";

/// The names of the jobs after [`TEAM`]. A role can be for those with `a` only.
const JOBS: [&str; 6] = ["a1", "a2", "a-three", "b1", "b2", "b-three"];

/// Pause between two changes.
const PAUSE: Range = Range::micros(1_000, 1_000_000);

/// The number of entries in a page of the audit log.
const PAGE: u64 = 3;

/// What the clients of the team remember.
#[derive(Debug, Default)]
pub(super) struct Team {
    backup: Option<Backup>,
    /// An undo that reads the audit log, with the state on which it is planned.
    undo: Option<(Past, State)>,
}

impl Sim {
    /// Begins the next of `left` rounds of transactions, and queues the event `next` for the rest.
    /// Returns the state to plan on; `None` if this round makes no change.
    pub(super) fn begin_round(
        &mut self,
        left: u32,
        pause: Range,
        next: fn(u32) -> Event,
    ) -> Option<State> {
        if left == 0 || self.now >= self.end {
            return None;
        }
        let pause = self.draws.admin.span(pause);
        self.after(pause, next(left - 1));
        self.newest_state().filter(|state| state.level() >= Level::TRANSACTIONS)
    }

    /// Makes the next of `left` changes.
    pub(super) fn make_transactions(&mut self, left: u32) {
        let Some(state) = self.begin_round(left, PAUSE, Event::Transactions) else { return };
        // Changes that are planned on the same state are in a race.
        if self.draws.admin.chance(150_000) {
            self.rekey(&state);
        }
        if self.draws.admin.chance(300_000) {
            self.change_role(&state);
        }
        for _ in 0..self.draws.admin.number(1..=3) {
            self.some_change(&state);
        }
    }

    fn some_change(&mut self, state: &State) {
        let (mut plan, admin) = (Plan::empty(state, self.wall()), Role::whole(Rank::Admin));
        match self.draws.admin.number(0..=11) {
            0 => {
                let is_ours = |key: &Key| key.name.contains(TEAM);
                self.team.backup = Some(backup_of(state, is_ours));
            }
            1 | 2 => {
                let catches_up = self.draws.admin.chance(500_000);
                let restore = self
                    .team
                    .backup
                    .as_ref()
                    .map(|it| it.plan(state, plan.now, &admin, catches_up));
                plan = restore.and_then(Result::ok).map_or(plan, |restore| restore.plan);
            }
            3 if self.team.undo.is_none() => {
                self.team.undo = Some((Past::new(state, &admin, Changes::Last), state.clone()));
                self.read_audit_page();
            }
            4 | 5 => {
                let (from, to) = (self.team_job(), self.team_job());
                if plan.rename(&from, &to, &admin).is_ok() && self.draws.admin.chance(300_000) {
                    let wanted = vec![self.team_spec(&to).into()];
                    plan.save(wanted, &admin).expect("the schedule is valid");
                }
            }
            6 | 7 => {
                let write = self.single_write();
                let (via, by) = (self.some_server(), self.caller(state));
                self.ask(Requester::Nobody, via, |_, op| Request::WriteBy(by(op), write));
            }
            _ => {
                let wanted =
                    (0..self.draws.admin.number(1..=8)).map(|_| self.team_item()).collect();
                plan.save(wanted, &admin).expect("the schedules are valid");
            }
        }
        self.commit(state, &plan.edits);
    }

    /// Sends edits in parts of one, two or three, as some client.
    fn commit(&mut self, state: &State, edits: &[Edit]) {
        if edits.is_empty() {
            return;
        }
        let parts: Vec<&[Edit]> = edits.chunks(1 + self.draws.admin.index(3)).collect();
        let (via, by) = (self.some_server(), self.caller(state));
        let transaction = Transaction::in_parts(&parts);
        self.ask(Requester::Nobody, via, |_, op| Request::Transaction(Some(by(op)), transaction));
    }

    /// Returns a client for a request: mostly an administrator or the holder of the team's token.
    fn caller(&mut self, state: &State) -> impl FnOnce(OpId) -> Arc<Author> + use<> {
        let token = state.access().tokens.get(TEAM).map(|token| Credential::of(&token.hash));
        let credential = match self.draws.admin.number(0..=9) {
            0 => Some(Credential::NoToken),
            1..=4 => token,
            _ => None,
        };
        move |op| {
            Arc::new(Author { name: TEAM.to_owned(), credential, ..Author::clone(&author(op)) })
        }
    }

    fn change_role(&mut self, state: &State) {
        let (name, created, draws) = (TEAM.to_owned(), self.wall(), &mut self.draws.admin);
        let change = match draws.number(0..=5) {
            0 if state.access().tokens.contains_key(TEAM) => AccessChange::Revoke { name },
            0..=2 if state.access().roles.contains_key(TEAM) => {
                let hash = [draws.any().to_le_bytes()[0]; 32];
                let token = Token { hash, role: name.clone(), created, expires: None, used: None };
                AccessChange::Grant { name, token }
            }
            _ => {
                let jobs = [vec![], vec![], vec![format!("{TEAM}-a*")]][draws.index(3)].clone();
                let rank = Rank::ALL[draws.index(Rank::ALL.len())];
                AccessChange::SetRole {
                    name,
                    role: Role { rank, jobs, labels: Vec::new(), teams: Vec::new() },
                }
            }
        };
        let via = self.some_server();
        self.ask(Requester::Nobody, via, |_, _| Request::Write(Write::Access(change)));
    }

    /// Sets the team's secret, and at the same time encrypts the old value with another key.
    fn rekey(&mut self, state: &State) {
        let mut sealed = || self.draws.admin.any().to_le_bytes().to_vec();
        let (new, rekeyed) = (sealed(), sealed());
        if state.secret(TEAM).is_none() || self.draws.admin.chance(600_000) {
            let secret = Some(Arc::new(Secret {
                sealed: new,
                jobs: Vec::new(),
                set: self.wall(),
                users: None,
            }));
            let (via, rule) =
                (self.some_server(), ClusterRule::Secret { name: TEAM.to_owned(), secret });
            self.ask(Requester::Nobody, via, |_, _| Request::Write(Write::Rule(rule)));
        }
        let Some(old) = state.secret(TEAM) else { return };
        let secret = Arc::new(Secret { sealed: rekeyed, ..Secret::clone(old) });
        let after = Definition::Secret(TEAM.to_owned(), Some(secret));
        self.commit(state, &[Edit::new(state.item(&after), after.into())]);
    }

    fn read_audit_page(&mut self) {
        let Some((past, state)) = self.team.undo.take() else { return };
        let Some(before) = past.next_page() else {
            let mut plan = Plan::empty(&state, self.wall());
            let undo = past.undo(&mut plan);
            let is_ours = undo.wanted.iter().all(|item| item.key().name.contains(TEAM));
            if is_ours && undo.conflicts.is_empty() && self.now < self.end {
                plan.save(undo.wanted, &Role::whole(Rank::Admin)).expect("it was valid before");
                self.commit(&state, &plan.edits);
            }
            return;
        };
        self.team.undo = Some((past, state));
        let select = Select::Deeds { of: Subject::Anything, before: Some(before), limit: PAGE };
        let (job, consistency) = (JobName::least(), Consistency::Linearizable);
        let via = self.some_server();
        self.ask(Requester::Undoer, via, |_, _| Request::Executions { job, select, consistency });
    }

    /// Goes on with the undo, or gives it up if the audit log cannot be read.
    pub(super) fn on_audit_page(&mut self, answer: &Answer) {
        let Some((mut past, state)) = self.team.undo.take() else { return };
        if let Answer::Reply(Reply::Executions(page)) = answer
            && past.read(page.deeds.clone()).is_ok()
        {
            self.team.undo = Some((past, state));
            self.read_audit_page();
        }
    }

    fn single_write(&mut self) -> Write {
        let job = self.team_job();
        match self.draws.admin.number(0..=3) {
            0 => Write::ToggleJob(job),
            1 => Write::DeleteJob(job),
            2 => Write::RunJob(job),
            _ => {
                let scope = Scope::Job(job);
                Write::Rule(ClusterRule::Pause {
                    scope,
                    reason: String::new(),
                    allows_edits: false,
                })
            }
        }
    }

    fn team_item(&mut self) -> Item {
        let (job, is_set) = (self.team_job(), self.draws.admin.chance(600_000));
        let saturdays = || Arc::new(Calendar { days: vec![Days::Weekly(5)] });
        Item::from(match self.draws.admin.number(0..=19) {
            0 => Definition::Calendar(TEAM.to_owned(), is_set.then(saturdays)),
            1 => Definition::Limit(TEAM.to_owned(), is_set.then_some(2)),
            2 | 3 => Definition::Pause(Scope::Job(job), is_set.then(PauseOptions::default)),
            4..=9 => Definition::Job(job, None),
            _ => return self.team_spec(&job).into(),
        })
    }

    fn team_job(&mut self) -> JobName {
        let name = format!("{TEAM}-{}", JOBS[self.draws.admin.index(JOBS.len())]);
        JobName::new(&name).expect("the names are valid")
    }

    fn team_spec(&mut self, name: &JobName) -> Arc<JobSpec> {
        let schedules = ["@every 2s", "@every 3s", "* * * * * *", "*/3 * * * * *", "@manually"];
        let schedule = schedules[self.draws.admin.index(schedules.len())].to_owned();
        let mut spec = self.job(name.as_str(), schedule, OpId(0));
        spec.displayname = Default::default();
        spec.disabled = self.draws.admin.chance(100_000);
        spec.metadata.insert(TEAM.to_owned(), "yes".to_owned());
        let calendars = Vec::from_iter(self.draws.admin.chance(50_000).then(|| TEAM.to_owned()));
        spec.set_rules(Rules { calendars, ..Rules::default() });
        Arc::new(spec)
    }
}
