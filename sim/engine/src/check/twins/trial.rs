//! Runs a job of the workload alone through random incidents, in several forms: [`Trial`].
//!
//! A trial has the product's state and leader, and no network. An entry takes no time, and the
//! result of a process depends only on its run, attempt and node. So all forms meet the same
//! circumstances, although their logs differ.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::leader::{Leader, NodeView};
use cronclave_core::dispatch::message::Message;
use cronclave_core::dispatch::report::result::Verdict;
use cronclave_core::dispatch::report::{Options, Reporter};
use cronclave_core::history::change::Change;
use cronclave_core::history::query::Page;
use cronclave_core::id::{ExecutionId, NodeId, NodeName};
use cronclave_core::jobs::access::{AccessChange, Rank, Role};
use cronclave_core::jobs::execution::{Execution, Outcome, RunResult};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::nodes::{NodeChange, NodeNews, NodeProfile};
use cronclave_core::jobs::notifications::Occasion;
use cronclave_core::jobs::options::{RetryOn, Rules};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::jobs::teams::Team;
use cronclave_core::state::State;
use cronclave_core::state::claim::Plan;
use cronclave_core::state::command::{ClusterRule, Command, Timing};
use cronclave_core::state::command_result::Applied;
use cronclave_core::state::level::Level;
use cronclave_core::time::{TICK, Wall};
use cronclave_scheduler::test_driver::take_commands;
use serde_json::json;

use super::{SPARE, apply, clocks, limit, new_leader, nodes_of};
use crate::random::RandomStream;
use crate::{requests, words};

/// The start of a trial, its duration, and the interval of its job.
const BEGIN: Wall = Wall::from_secs(1_767_225_600);
const LENGTH: Duration = Duration::from_secs(85);
const EVERY: Duration = Duration::from_secs(10);

/// A leader that writes entries in this many steps of one moment will never stop.
const STEPS_MAX: u32 = 1_000;

/// Forms of a job that have to make no difference to users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Plain,
    Workflow,
    InTeam,
    /// In a team, and with every limit of jobs, labels, teams and nodes that it has not yet.
    SpareLimits,
}

/// Something that happens to a job or its first node. A state ends with the next one of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Incident {
    Away,
    Drained,
    Paused,
    Limited,
    Leaderless,
    Reboot,
    Run,
    Force,
    Cancel,
}

/// A job, and what happens to it.
#[derive(Clone)]
pub(super) struct Trial {
    spec: JobSpec,
    nodes: u64,
    max_runs: Option<u32>,
    incidents: BTreeSet<(Duration, Incident)>,
    seed: u64,
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { spec, nodes, max_runs, incidents, .. } = self;
        write!(f, "{} on {nodes} nodes with max-runs {max_runs:?}, {incidents:?}", words::job(spec))
    }
}

impl Trial {
    /// Draws a trial for a job with the options of `spec`. It leaves nothing to the product's own
    /// chance, which follows the log: no jitter, and no choice among nodes.
    pub(super) fn new(spec: &JobSpec, seed: u64) -> Self {
        use Incident::*;
        let mut draws = RandomStream::new(seed, "trial");
        let mut incidents = BTreeSet::new();
        for kind in [Away, Drained, Paused, Limited, Leaderless, Reboot, Run, Force, Cancel] {
            for _ in 0..[0, 0, 0, 0, 0, 2, 4][draws.index(7)] {
                incidents.insert((Duration::from_micros(draws.number(1..=70_000_000)), kind));
            }
        }
        let mut rules = spec.rules().clone();
        let Rules { parents, calendars, steps, params, hook, .. } = &mut rules;
        (*parents, *calendars, *steps, *params, *hook) = Default::default();
        // Only a job with steps can have these.
        (rules.timeout, rules.step_defaults) = Default::default();
        rules.retry.has_jitter = false;
        let nodes = if rules.retry.on == RetryOn::Same { draws.number(1..=2) } else { 1 };
        let pool = if draws.chance(500_000) { "a".to_owned() } else { format!("a:{nodes}") };
        // Only a plain job can be deleted beside an active run.
        let is_alone = spec.concurrency == Concurrency::Forbid
            && incidents.iter().all(|it| !matches!(it.1, Force | Away));
        let job = json!({
            "schedule": "*/10 * * * * *", "tags": { "pool": pool },
            "retries": spec.retries, "concurrency": spec.concurrency.as_str(),
            "ephemeral": spec.ephemeral && is_alone, "metadata": { "a": "", "b": "" },
        });
        let mut spec = requests::job("job", job).expect("the job is valid");
        spec.set_rules(rules);
        let max_runs = draws.chance(200_000).then(|| spec.slots());
        Self { spec, nodes, max_runs, incidents, seed }
    }

    /// Returns the trial without the incidents that `form` does not need to differ from the job.
    pub(super) fn shrunk(&self, form: Form) -> Self {
        let kinds = self.incidents.iter().map(|it| (None, it.1));
        let single = self.incidents.iter().rev().map(|it| (Some(it.0), it.1));
        kinds.chain(single).fold(self.clone(), |kept, (at, kind)| {
            let mut less = kept.clone();
            less.incidents.retain(|it| *it != (at.unwrap_or(it.0), kind));
            if less.run(Form::Plain).facts == less.run(form).facts { kept } else { less }
        })
    }

    /// Returns the commands that create the cluster with the job in this form.
    fn setup(&self, form: Form) -> Vec<Command> {
        let (mut spec, mut rules) = (self.spec.clone(), self.spec.rules().clone());
        let spare = (form == Form::SpareLimits).then_some(SPARE);
        for max in [&mut rules.at_once, &mut rules.misfire.max, &mut rules.pause_after_failures] {
            *max = max.or(spare);
        }
        if form == Form::Workflow {
            let max_runtime = rules.expect.max_runtime.take().map(|it| format!("{it:?}"));
            let step = json!({
                "name": "step", "executor_config": { "command": "true" },
                "at_once": rules.at_once.take(), "max_runtime": max_runtime,
            });
            let flow = requests::job("job", json!({ "steps": [step] })).expect("the job is valid");
            rules.steps = flow.rules().steps.clone();
            (spec.executor, spec.executor_config) = (flow.executor, flow.executor_config);
        }
        spec.set_rules(rules);
        let mut news = NodeNews::default();
        for number in 1..=self.nodes {
            let name = NodeName::new(format!("n{number}")).expect("the name is valid");
            let mut node = NodeProfile::new(name, NodeId(number));
            node.tags.insert("pool".to_owned(), "a".to_owned());
            node.max_runs = self.max_runs.or(spare);
            news.described.push(Arc::new(node));
        }
        let timing = Timing { anchor: BEGIN, next: Some(BEGIN + EVERY) };
        let mut commands = vec![
            Command::Raise { level: Level::KNOWN, by: String::new() },
            Command::Nodes(Box::new(news)),
            Command::Rule(requests::notify("all")),
            Command::PutJob { spec: Arc::new(spec), timing },
        ];
        if matches!(form, Form::InTeam | Form::SpareLimits) {
            let (name, mut team) = ("team".to_owned(), Team::default());
            (team.prefixes, team.account) = (vec!["job".to_owned()], name.clone());
            (team.quotas.runs, team.quotas.runs_per_minute) = (spare, spare);
            (team.quotas.jobs, team.quotas.output_per_day) = (spare, spare.map(u64::from));
            commands.push(Command::Access(AccessChange::SetTeam { name, team: Some(team.into()) }));
        }
        commands.extend(spare.map(|max| limit("b", max)));
        commands
    }

    pub(super) fn run(&self, form: Form) -> Bench {
        let mut bench =
            Bench { seed: self.seed, leader: Some(new_leader(BEGIN)), ..Bench::default() };
        for command in self.setup(form) {
            let answer = bench.apply(command);
            assert!(!matches!(answer, Applied::Rejected(_)), "{form:?}: {answer:?}: {self}");
        }
        for (at, incident) in &self.incidents {
            bench.run_until(*at);
            bench.meet(*incident);
        }
        bench.run_until(LENGTH);
        // After a late success, a plain job has its verdict while the spare retry still runs.
        while bench.state.open().any(|it| it.is_spare()) && bench.now < LENGTH * 2 {
            bench.run_until(bench.now + EVERY);
        }
        bench.report();
        bench
    }
}

/// The cluster of a trial.
#[derive(Default)]
pub(super) struct Bench {
    /// What users have seen, and when: processes, alerts, the job's status, verdicts.
    pub(super) facts: BTreeSet<(Duration, String)>,
    /// The executions that were given up for lack of a node, although all nodes were there.
    pub(super) given_up: Vec<ExecutionId>,
    /// Whether a new run has ended an earlier one, whose failure has paused the job. A plain job
    /// has begun by then, and a workflow has not.
    pub(super) is_paused_at_claim: bool,
    /// Whether a run was cancelled in the moment of its first start. A workflow needs one entry
    /// more to start, so it has no process to announce or to wait for.
    pub(super) is_cancelled_at_start: bool,
    /// The moment at which the leader wrote entries without end. The trial stops there.
    pub(super) stuck_at: Option<Duration>,
    /// The end of the last period in which a node or the leader was missing.
    lacked: Duration,
    seed: u64,
    now: Duration,
    state: State,
    leader: Option<Leader>,
    lasting: BTreeSet<Incident>,
    /// Node, end and outcome of each process whose result is not recorded.
    processes: BTreeMap<ExecutionId, (NodeId, Duration, Outcome)>,
    history: BTreeMap<ExecutionId, Arc<Execution>>,
    status: String,
}

impl Bench {
    fn apply(&mut self, command: Command) -> Applied {
        let (now, pauses) = (BEGIN + self.now, self.state.pauses().len());
        let (answer, changes) = apply(&mut self.state, now, command);
        self.is_paused_at_claim |=
            self.state.pauses().len() > pauses && self.state.open().any(|it| it.claimed_at == now);
        for change in changes {
            if let Change::Put(execution) = change {
                if execution.reason.contains("node_wait") && self.now > self.lacked {
                    self.given_up.push(execution.id);
                }
                self.history.insert(execution.id, execution);
            }
        }
        answer
    }

    fn reaches(&self, node: NodeId) -> bool {
        node != NodeId(1) || !self.lasting.contains(&Incident::Away)
    }

    fn nodes(&self) -> Vec<NodeView> {
        let mut nodes = nodes_of(&self.state);
        nodes.iter_mut().filter(|it| !self.reaches(it.id)).for_each(|it| it.session = None);
        nodes
    }

    fn has_node(&self) -> bool {
        self.nodes().iter().any(|it| it.session.is_some() && !it.limits.is_drained)
    }

    fn meet(&mut self, incident: Incident) -> Option<Applied> {
        let begins = self.lasting.insert(incident) || !self.lasting.remove(&incident);
        let (job, wall) = (Arc::clone(self.state.jobs().next()?), BEGIN + self.now);
        let (scope, reason, nodes) =
            (Scope::Job(job.spec.name.clone()), String::new(), self.nodes());
        let node = |change| Command::Node(nodes[0].name.clone(), change);
        let command = match incident {
            Incident::Away => return None,
            Incident::Leaderless => {
                self.leader = (!begins).then(|| new_leader(wall));
                return None;
            }
            Incident::Reboot => {
                let own = self.processes.values_mut().filter(|it| it.0 == NodeId(1));
                own.for_each(|it| (it.1, it.2) = (self.now, Outcome::Lost));
                return None;
            }
            Incident::Drained if begins => node(NodeChange::Drain { lasts: None, reason }),
            Incident::Drained => node(NodeChange::Resume),
            Incident::Paused if begins => {
                Command::Rule(ClusterRule::Pause { scope, reason, allows_edits: true })
            }
            Incident::Paused => Command::Rule(ClusterRule::Resume { scope }),
            Incident::Limited => limit("a", if begins { 1 } else { 2 }),
            Incident::Run | Incident::Force => {
                // Without a node, only a workflow can be run by hand.
                self.has_node().then_some(())?;
                let mut claim =
                    self.leader.as_mut()?.claim_manual_in(&self.state, wall, &job, &nodes)?;
                if let (Incident::Force, Plan::Run(targets)) = (incident, &claim.plan) {
                    claim.plan = Plan::Force(targets.clone());
                }
                Command::Claim(vec![claim])
            }
            Incident::Cancel => {
                self.leader.as_ref()?;
                let oldest = self.state.open().map(|it| it.time()).min()?;
                let state = self.state.clone();
                let all = state.open().chain(state.unreported_of(&job));
                let run = all.filter(|it| it.time() == oldest && it.course.step.is_none());
                for execution in run.map(|it| it.id) {
                    self.apply(Command::Cancel { execution, reason: "by hand".to_owned() });
                }
                return None;
            }
        };
        Some(self.apply(command))
    }

    fn run_until(&mut self, end: Duration) {
        let lacks = [Incident::Away, Incident::Drained, Incident::Leaderless];
        if lacks.iter().any(|it| self.lasting.contains(it)) {
            self.lacked = end;
        }
        if let Some(mut leader) = self.leader.take() {
            let mut steps = 0;
            while self.now < end && self.stuck_at.is_none() {
                let applied = self.state.applied();
                let next = self.step(&mut leader);
                if self.state.applied() == applied {
                    self.look();
                    self.now = next.unwrap_or(end).clamp(self.now + TICK, end);
                    steps = 0;
                } else if steps < STEPS_MAX {
                    steps += 1;
                } else {
                    self.stuck_at = Some(self.now);
                    self.facts.insert((self.now, "entries without end".to_owned()));
                }
            }
            self.leader = Some(leader);
        }
        self.now = end;
    }

    /// Returns the process whose end the leader hears next.
    fn first_end(&self) -> Option<(ExecutionId, (NodeId, Duration, Outcome))> {
        let heard = self.processes.iter().filter(|(_, it)| self.reaches(it.0));
        // The forms number their executions differently, so the time decides a tie.
        let record = |id| self.state.live_execution(id).or(self.history.get(&id));
        let time = |id| record(id).map(|it| it.time());
        heard.map(|(id, it)| (*id, *it)).min_by_key(|(id, it)| (it.1, time(*id)))
    }

    /// Records a result, or carries out the leader's decisions. Returns when more is to be done.
    fn step(&mut self, leader: &mut Leader) -> Option<Duration> {
        let now = clocks(BEGIN + self.now);
        if let Some((execution, (.., outcome))) =
            self.first_end().filter(|(_, it)| it.1 <= self.now)
        {
            self.processes.remove(&execution);
            self.apply(Command::Finished {
                execution,
                result: RunResult::new(outcome, "exit".into()),
            });
            return None;
        }
        let mut step = leader.step(now, &self.state, &self.nodes());
        // The last end sets the job's status, and the forms number their executions differently.
        step.lost.sort_by_key(|(id, _)| self.state.live_execution(*id).map(|it| it.time()));
        // A workflow gets its nodes two entries after its claim. For all forms to find the same
        // nodes, the log refuses claims and placements while the return of a node is being
        // recorded, and claims beside an end, which may pause the job.
        let is_inquiry = |it: &(_, Message)| matches!(it.1, Message::Inquire { .. });
        let is_settling = step.messages.iter().any(is_inquiry);
        let is_busy = is_settling
            || !step.lost.is_empty()
            || step.placements.iter().any(|it| {
                (it.targets.is_empty() && it.begins.is_none())
                    || self.state.open_execution(it.execution).is_some_and(|it| it.awaits_node())
            });
        for (node, order) in step.orders.drain(..) {
            let fact = self.start_of(order.spec.execution, node)?;
            let mut draws = RandomStream::new(self.seed, &fact);
            let longest = [1_000_000, 8_000_000, 25_000_000][draws.index(3)];
            let end = self.now + Duration::from_micros(draws.number(1..=longest));
            let outcome = if draws.chance(300_000) { Outcome::Failed } else { Outcome::Succeeded };
            self.processes.insert(order.spec.execution, (node, end, outcome));
            self.facts.insert((self.now, fact));
            self.apply(Command::Started { execution: order.spec.execution, at: now.wall });
        }
        for (_, message) in step.messages.drain(..) {
            let Message::Inquire { execution, .. } = message else { continue };
            leader.on_running(execution);
            // Only a plain job can start late after the end of its run, so no node says "never".
            self.apply(match self.processes.contains_key(&execution) {
                true => Command::Started { execution, at: now.wall },
                false => Command::Finished {
                    execution,
                    result: RunResult::new(Outcome::Lost, "exit".into()),
                },
            });
        }
        for (node, execution, _) in step.cancels.drain(..) {
            self.forget_start_of_now(execution, node);
            self.processes.insert(execution, (node, self.now + TICK, Outcome::Failed));
        }
        for command in take_commands(leader, &mut step) {
            let is_refused = (is_busy && matches!(command, Command::Claim(_)))
                || (is_settling && matches!(command, Command::Place(_)));
            if !is_refused {
                self.apply(command);
            }
        }
        let wake = step.wake.map(|at| self.now + at.saturating_since(now.mono));
        wake.into_iter().chain(self.first_end().map(|(_, it)| it.1)).min()
    }

    /// Forgets a start in the moment of its cancel, because the order of two entries decides it.
    fn forget_start_of_now(&mut self, id: ExecutionId, node: NodeId) {
        let Some(fact) = self.start_of(id, node) else { return };
        if self.facts.remove(&(self.now, fact))
            && let Some(execution) = self.state.open_execution(id)
        {
            let start = format!(" for {:?} starts ", execution.time().saturating_since(BEGIN));
            self.is_cancelled_at_start |= !self.facts.iter().any(|it| it.1.contains(&start));
        }
    }

    /// Returns the fact that an open execution starts.
    fn start_of(&self, id: ExecutionId, node: NodeId) -> Option<String> {
        let execution = self.state.open_execution(id)?;
        let (time, attempt) = (execution.time().saturating_since(BEGIN), execution.attempt);
        Some(format!("attempt {attempt} for {time:?} starts on n{}", node.0))
    }

    /// Notes the job's status if it has changed, when nothing more happens at this moment.
    fn look(&mut self) {
        let status = self.state.jobs().next().map(|job| match job.status {
            // A workflow fails as a whole.
            JobStatus::PartiallyFailed => JobStatus::Failed,
            status @ (JobStatus::Untriggered | JobStatus::Success | JobStatus::Failed) => status,
        });
        let status = format!("status {status:?} with {} pauses", self.state.pauses().len());
        if std::mem::replace(&mut self.status, status.clone()) != status {
            self.facts.insert((self.now, status));
        }
    }

    /// Notes the first alert of each kind about each run, and the verdicts of the report.
    fn report(&mut self) {
        let mut alerts = BTreeSet::new();
        // Each attempt or step that is overdue opens the alert again, and so does each node that
        // starts late. Which success is the recovery depends on these repeated alerts.
        let mut may_repeat = false;
        let notices = || self.state.outlets().flat_map(|(_, queue)| &queue.waiting);
        for notice in notices() {
            // It also depends on the order of a problem and a success in the same moment.
            may_repeat |= matches!(notice.occasion, Occasion::Success | Occasion::Recovery)
                && notices().any(|it| it.at == notice.at && it.occasion.is_bad());
            let id = notice.execution;
            let execution = self.history.get(&id).or(self.state.open_execution(id));
            let time = execution.map_or(notice.due, |it| it.time()).saturating_since(BEGIN);
            may_repeat |= notice.occasion == Occasion::Overdue
                || (notice.occasion == Occasion::Late && self.state.known_nodes().count() > 1);
            let is_success = notice.occasion == Occasion::Recovery && may_repeat;
            let occasion = if is_success { Occasion::Success } else { notice.occasion };
            if alerts.insert((occasion, time)) {
                let fact = format!("alert {occasion} for {time:?}");
                self.facts.insert((notice.at.saturating_since(BEGIN), fact));
            }
        }
        let (now, role) = (BEGIN + self.now, Role::whole(Rank::Admin));
        let mut options = Options::new(BEGIN, now, self.state.default_zone(), role);
        options.details = Some(Verdict::ALL.to_vec());
        let mut reporter = Reporter::new(&self.state, options, now).expect("the period is valid");
        while reporter.next_query().is_some() {
            let rows =
                self.history.values().filter(|it| it.course.step.is_none()).cloned().collect();
            reporter.read(Page { rows, ..Page::default() }).expect("the report is small");
        }
        for line in reporter.finish().jobs.into_iter().flat_map(|job| job.times).flatten() {
            let end = line.finished_at.filter(|_| line.verdict.is_success());
            let (count, due, verdict) = (line.count, line.due, line.verdict.as_str());
            let fact = format!("{count} from {due} are {verdict}, done at {end:?}");
            self.facts.insert((self.now, fact));
        }
    }
}
