//! The workload: what clients ask for. All kinds of requests are about the same few jobs, labels
//! and tokens, and the [`Features`] of the plan say which ones occur.
//!
//! | module | contents |
//! |---|---|
//! | `jobs`, `steps` | definitions of jobs |
//! | `edits` | small edits of jobs |
//! | `boundaries` | jobs at the limits of their fields |
//! | `runs` | manual runs, cancels, approvals, reruns, backfills |
//! | `settings` | limits, calendars, secrets, tokens, teams, drains |
//! | `pauses` | pauses, and the operator who ends them |
//! | `changes` | transactions, restores, undos, renames, owners |
//! | `aimed` | requests about the job or the run of an event |
//! | `usage` | which features a run has really used |

mod aimed;
mod boundaries;
mod changes;
mod edits;
mod jobs;
mod pauses;
mod repairs;
mod reruns;
mod runs;
mod settings;
mod steps;
pub(crate) mod usage;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use cronclave_core::dispatch::plan::restore::Backup;
use cronclave_core::dispatch::plan::undo::Past;
use cronclave_core::history::audit_entry::Author;
use cronclave_core::history::query::{Page, Select};
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::access::Credential;
use cronclave_core::node::request::{Consistency, Reply, Request, Write};
use cronclave_core::state::State;
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_scheduler::dispatch::missing_work;
use cronclave_scheduler::planning::reruns::Planner;
use cronclave_scheduler::planning::reruns::result::RerunPlan;
use serde_json::Value;

pub(super) use self::pauses::Pauses;
pub(super) use self::settings::{CALENDAR, LABELS, TODAY};
use super::clients::{Requester, author};
use super::machine::Machine;
use super::{Event, Sim};
use crate::check::observations::{Answer, OpId};
use crate::plan::{Features, Options, Range, RequestKind};
use crate::random::RandomStream;

/// Pause between two rounds of the steps `admin` and `apply`.
const ROUND_PAUSE: Range = Range::micros(1_000, 1_000_000);

/// How often a client draws another request if it finds nothing to cancel, approve and so on.
const TRIES_MAX: usize = 4;

/// The features of the step `admin`.
pub(super) const ADMIN: &str = "token=40 role=25 notify=35 race=30";

/// What clients remember between their requests.
#[derive(Debug, Default)]
pub(super) struct Workload {
    /// The last runs of workflows that they have seen.
    pub(super) runs: VecDeque<(JobName, ExecutionId)>,
    /// The scheduled times that a disaster has left in doubt.
    pub(super) in_doubt: Vec<(JobName, Wall)>,
    /// The steps that clients have asked to mark as done since then, each with its run.
    pub(super) marked: BTreeSet<(ExecutionId, String)>,
    /// The file of the job that each request has saved.
    files: BTreeMap<OpId, Value>,
    backup: Option<Backup>,
    /// The requests that wait for a page of the history, each with the state before it was read.
    preparing: BTreeMap<OpId, (State, JobName, Purpose)>,
    /// A violation that a client has found while it prepared a request, with the checker's name.
    violation: Option<(&'static str, String)>,
    /// A client's plan for all missing work from this time on, which is still to be judged.
    rerun_plan: Option<(Wall, RerunPlan)>,
    /// The executions that a client has asked to give up.
    pub(super) given_up: BTreeSet<ExecutionId>,
    pub(super) usage: usage::Usage,
}

/// The request for which a client reads the history first, as the API does.
#[derive(Debug)]
enum Purpose {
    Rerun,
    /// A plan for one job.
    Repair(Box<missing_work::Past>, repairs::Repair),
    /// A rerun of missing work, or a mark.
    Plan(Box<Planner>, reruns::Goal),
    Undo(Box<Past>),
}

/// A client that draws one request.
struct Client<'a> {
    draws: &'a mut RandomStream,
    options: &'a Options,
    machines: &'a [Machine],
    features: &'a Features,
    memory: &'a mut Workload,
    pauses: &'a mut Pauses,
    /// The state of its server, which may be old.
    state: &'a State,
    wall: Wall,
    op: OpId,
    /// The team for which it works.
    team: Option<usize>,
    /// The features of the request so far.
    used: Vec<&'static str>,
}

impl Sim {
    /// Sends a write to the server `via`, and in a race further ones to any server.
    pub(super) fn write(&mut self, requester: Requester, via: usize, features: &Features) {
        let host = self.machines[via].host.as_deref().filter(|host| host.is_at_rest());
        let state = host.and_then(|host| host.view().state()).unwrap_or_default();
        self.ask_as_client((requester, via), (features, &state), |client| client.request());
        for _ in 0..2 {
            if self.draws.load.chance(features.get("race") * 10_000) {
                let via = self.some_server();
                self.ask_as_client((Requester::Nobody, via), (features, &state), |client| {
                    client.used.push("race");
                    client.request()
                });
            }
        }
    }

    /// Makes the next of `left` rounds of writes with these features, beside those of the clients.
    pub(super) fn write_rounds(&mut self, features: &'static str, left: u32) {
        if left > 0 && self.now < self.end {
            let (via, pause) = (self.some_server(), self.draws.admin.span(ROUND_PAUSE));
            self.write(Requester::Nobody, via, &Features::of(features));
            self.after(pause, Event::Round(features, left - 1));
        }
    }

    /// Sends the request for which `op` has read the history, if there is one.
    pub(super) fn continue_request(&mut self, op: OpId, via: usize, answer: &Answer) {
        self.workload.usage.on_answer(op, answer);
        let Some((state, job, purpose)) = self.workload.preparing.remove(&op) else { return };
        let goes_on = self.now < self.end || self.is_in_disaster();
        let (Answer::Reply(Reply::Executions(page)), true) = (answer, goes_on) else {
            return;
        };
        let features = self.options.features.clone();
        self.ask_as_client((Requester::Nobody, via), (&features, &state), |client| match purpose {
            Purpose::Rerun => client.rerun(page),
            Purpose::Repair(mut past, repair) => {
                past.read(Page::clone(page));
                client.repair(&job, past, repair)
            }
            Purpose::Plan(planner, goal) => client.continue_plan(planner, goal, page),
            Purpose::Undo(mut past) => {
                past.read(page.deeds.clone()).ok()?;
                client.undo(*past)
            }
        });
    }

    fn ask_as_client(
        &mut self,
        (requester, via): (Requester, usize),
        (features, state): (&Features, &State),
        draw: impl FnOnce(&mut Client<'_>) -> Option<Request>,
    ) {
        self.ask(requester, via, |sim, op| {
            let mut client = Client {
                wall: sim.wall(),
                draws: &mut sim.draws.load,
                options: &sim.options,
                machines: &sim.machines,
                memory: &mut sim.workload,
                pauses: &mut sim.pauses,
                features,
                state,
                op,
                team: None,
                used: Vec::new(),
            };
            let Some(request) = draw(&mut client) else { return Request::Read(Consistency::Stale) };
            if !client.memory.preparing.contains_key(&op) {
                client.memory.usage.requests.insert(op, client.used);
            }
            request
        });
        if let Some((since, plan)) = self.workload.rerun_plan.take() {
            self.checkers.on_rerun_plan((state, since), &plan);
        }
        if let Some((checker, text)) = self.workload.violation.take() {
            self.violated(checker, &text);
        }
    }

    /// Returns the state of the server that has applied the most entries.
    pub(super) fn newest_state(&self) -> Option<State> {
        let nodes = self.machines.iter().filter_map(|machine| machine.host.as_deref());
        let states = nodes.filter(|host| host.is_at_rest()).filter_map(|host| host.view().state());
        states.max_by_key(State::applied)
    }

    pub(super) fn some_name(&mut self) -> JobName {
        job_name(&self.options, self.draws.load.index(self.options.jobs))
    }
}

/// Returns the number of teams.
fn teams(options: &Options) -> usize {
    (options.jobs / 3).clamp(2 + usize::from(options.features.get("three-teams") > 0), 4)
}

/// Returns the team of the job with this number.
fn team_of(options: &Options, number: usize) -> Option<usize> {
    let has_team = number * 100 < options.jobs * options.features.get("team") as usize;
    has_team.then(|| number % teams(options))
}

fn job_name(options: &Options, number: usize) -> JobName {
    let prefix = team_of(options, number).map(|team| format!("t{team}-")).unwrap_or_default();
    JobName::new(&format!("{prefix}job-{number}")).expect("it is a valid name")
}

impl Client<'_> {
    /// Returns true `percent` times in a hundred.
    fn happens(&mut self, percent: u32) -> bool {
        self.draws.chance(percent * 10_000)
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.draws.index(all.len())].clone()
    }

    fn one_of<T: Clone>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let all = Vec::from_iter(all);
        (!all.is_empty()).then(|| self.pick(&all))
    }

    fn number(&mut self, range: RangeInclusive<u32>) -> u32 {
        self.draws.number(u64::from(*range.start())..=u64::from(*range.end())) as u32
    }

    /// Decides whether to use a feature that needs this level.
    fn uses(&mut self, feature: &'static str, level: Level) -> bool {
        let is_used = self.state.level() >= level && self.happens(self.features.get(feature));
        self.used.extend(is_used.then_some(feature));
        is_used
    }

    /// Decides whether to make a mistake. It counts as used though the request is refused.
    fn errs(&mut self) -> bool {
        let errs = self.happens(self.features.get("mistake"));
        self.memory.usage.used.extend(errs.then_some("mistake"));
        errs
    }

    fn name(&mut self) -> JobName {
        job_name(self.options, self.draws.index(self.options.jobs))
    }

    fn request(&mut self) -> Option<Request> {
        let number = self.draws.index(self.options.jobs);
        let (name, level) = (job_name(self.options, number), self.state.level());
        self.team = team_of(self.options, number).filter(|_| level >= Level::TEAMS);
        self.remember_runs();
        // A script does not wait for a new cluster to show its level.
        let is_early = self.state.cluster().is_none() && self.features.get("race") > 0;
        let level = if is_early { Level(self.options.level) } else { level };
        if let Some(write) = self.team.and_then(|team| self.found_team(team)) {
            return Some(Request::Write(write));
        }
        if self.state.job(&name).is_none() && self.uses("recreate", Level::FIRST) {
            return self.request_of(RequestKind::Save, name);
        }
        if let cancel @ Some(_) = self.cancel_rerun() {
            return cancel;
        }
        let features = self.features;
        let kinds = || RequestKind::ALL.iter().filter(|kind| kind.2 <= level);
        let last = kinds().map(|kind| features.get(kind.1)).sum::<u32>().checked_sub(1)?;
        let habits = self.used.len();
        (0..TRIES_MAX).find_map(|_| {
            let (drawn, mut sum) = (self.number(0..=last), 0);
            let (kind, feature, _) = kinds().find(|kind| {
                sum += features.get(kind.1);
                drawn < sum
            })?;
            self.used.truncate(habits);
            self.used.push(feature);
            self.request_of(*kind, name.clone())
        })
    }

    /// Returns a request of this kind, for the job `name` if it is about one.
    fn request_of(&mut self, kind: RequestKind, name: JobName) -> Option<Request> {
        use RequestKind as Kind;
        let is_for_admins = matches!(
            kind,
            Kind::Zone | Kind::ZoneRules | Kind::Misfire | Kind::PauseCluster | Kind::Role
        );
        if self.team.is_some() && self.happens(if is_for_admins { 90 } else { 25 }) {
            self.team = None;
        }
        let write = match kind {
            Kind::Save => Write::PutJob(Arc::new(self.job(&name))),
            Kind::Edit => self.edit(&name)?,
            Kind::Delete => Write::DeleteJob(name),
            Kind::DeleteTree => Write::DeleteTree(name),
            Kind::Toggle => Write::ToggleJob(name),
            Kind::ForgetRuns => Write::ForgetRuns(name),
            Kind::Count => Write::Count(name, self.counts()),
            Kind::Run => Write::RunJob(name),
            Kind::Force => Write::ForceJob(name),
            Kind::RunWith => {
                Write::RunWith { name, is_forced: self.happens(50), settings: self.run_settings() }
            }
            Kind::RunAs if self.is_careful() => return self.run_for(&name),
            Kind::RunAs => self.run_as(name)?,
            Kind::Cancel => self.cancel()?,
            Kind::GiveUp => self.give_up()?,
            Kind::ReleaseLeases => self.release_leases(name),
            Kind::BackupSaved => Write::BackupSaved,
            Kind::Approve => self.approve()?,
            Kind::Acknowledge => self.acknowledge()?,
            Kind::Pause => self.pause_jobs(name),
            Kind::PauseCluster => self.pause_cluster()?,
            Kind::Zone => Write::SetTimezone(self.zone()),
            Kind::ZoneRules => self.zone_rules(),
            Kind::Misfire => Write::Rule(ClusterRule::Misfire(self.misfire())),
            Kind::Limit => self.limit(|label, max| Write::Rule(ClusterRule::Limit { label, max })),
            Kind::Calendar => {
                self.calendar(|name, days| Write::Rule(ClusterRule::Calendar { name, days }))
            }
            Kind::Secret => self.secret(),
            Kind::Notify => self.notify(),
            Kind::Token => Write::Access(self.token()),
            Kind::Role => Write::Access(self.set_role()),
            Kind::SetTeam => self.change_team()?,
            Kind::Drain => self.drain()?,
            Kind::Batch => Write::Batch(Arc::new(self.edits()?)),
            Kind::Transaction => return self.edits().and_then(|edits| self.commit(&edits)),
            Kind::Restore => return self.restore(),
            Kind::Undo => return self.begin_undo(),
            Kind::Rename => return self.rename(&name),
            Kind::Rekey => return self.rekey(),
            Kind::Owners => return self.apply_as_owner(),
            Kind::Rerun => return self.read_for_rerun(),
            Kind::Backfill => return self.backfill(name),
            Kind::RerunMissing => return self.rerun_missing(&name),
            Kind::MarkDone => return self.mark_time(),
            Kind::ListAs => return Some(self.list_as(name)),
        };
        Some(self.signed(write))
    }

    fn signed(&mut self, write: Write) -> Request {
        match self.caller() {
            Some(by) => Request::WriteBy(by, write),
            None => Request::Write(write),
        }
    }

    /// Returns the holder of a token, who does not care what its role allows, or `None` for the
    /// cluster's admin. Now and then it is a member of the wrong team.
    fn caller(&mut self) -> Option<Arc<Author>> {
        let tokens = &self.state.access().tokens;
        let token = if self.uses("any-token", Level::TRANSACTIONS) {
            self.one_of(tokens).filter(|_| self.happens(90))
        } else {
            let name = format!("t{}/ci", self.own_team_mostly()?);
            self.used.push("team");
            self.used.extend((self.team >= Some(2)).then_some("three-teams"));
            Some(tokens.iter().find(|token| *token.0 == name)?)
        };
        let name = token.map(|token| token.0.clone()).unwrap_or_default();
        let credential = Some(token.map_or(Credential::NoToken, |it| Credential::of(&it.1.hash)));
        Some(Arc::new(Author { name, credential, ..Author::clone(&author(self.op)) }))
    }

    fn own_team_mostly(&mut self) -> Option<usize> {
        let own = self.team?;
        Some(if self.happens(15) { self.draws.index(teams(self.options)) } else { own })
    }

    fn read_for(&mut self, purpose: Purpose, job: JobName, select: Select) -> Request {
        self.memory.preparing.insert(self.op, (self.state.clone(), job.clone(), purpose));
        Request::Executions { job, select, consistency: Consistency::Linearizable }
    }
}
