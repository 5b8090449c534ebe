//! Repeats of all workflows of three steps and a cleanup, after every combination of failures.
//!
//! The rules are judged by what the processes have done to a [`World`], never by the selection.

use std::collections::BTreeSet;

use super::*;

const EDGES: [(usize, usize); 3] = [(0, 1), (0, 2), (1, 2)];
const CLEANUP: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Edge {
    None,
    Parent,
    /// The later step reads the result. For the edge from first to last, it is no parent.
    Reads,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Plain,
    MayFail,
    Approval,
    OnFailure,
    OnCompletion,
}

#[derive(Debug)]
struct Graph {
    edges: [Edge; 3],
    roles: [Role; 3],
    undone: Option<usize>,
}

impl Graph {
    fn sources(&self, at: usize, kind: Edge) -> impl Iterator<Item = usize> {
        let edges = EDGES.into_iter().zip(self.edges);
        edges.filter(move |(ends, it)| (ends.1, *it) == (at, kind)).map(|(ends, _)| ends.0)
    }

    fn parents(&self, at: usize) -> Vec<usize> {
        let near = self.sources(at, Edge::Reads).filter(|from| from + 1 == at);
        self.sources(at, Edge::Parent).chain(near).collect()
    }

    /// Returns the steps whose result a process gets, in its command or as a variable.
    fn inputs(&self, at: usize) -> BTreeSet<usize> {
        let only = <[usize; 1]>::try_from(self.parents(at)).into_iter().flatten();
        self.sources(at, Edge::Reads).chain(only.filter(|it| self.has_result(*it))).collect()
    }

    fn has_result(&self, giver: usize) -> bool {
        (0..3).flat_map(|at| self.sources(at, Edge::Reads)).any(|it| it == giver)
    }

    /// Returns a new run, unless the graph is invalid. `version` is in the last step's command.
    fn run(&self, version: u64) -> Option<WorkflowRun> {
        let names = |all: Vec<usize>| Vec::from_iter(all.iter().map(|at| format!("s{at}")));
        let step = |at: usize| {
            let mut step = json!({ "name": format!("s{at}"), "parents": names(self.parents(at)) });
            let reads =
                self.sources(at, Edge::Reads).map(|it| format!(" ${{result:s{it}.n|or=0}}"));
            let (own, reads) = (if at == 2 { version } else { 0 }, String::from_iter(reads));
            if self.roles[at] != Role::Approval || !reads.is_empty() {
                step["executor_config"] = json!({ "command": format!("v{own}{reads}") });
            }
            if self.has_result(at) {
                step["results"] = json!("n");
            }
            match self.roles[at] {
                Role::Plain => {}
                Role::MayFail => step["may_fail"] = json!(true),
                Role::Approval => step["executor"] = json!("approval"),
                Role::OnFailure => step["run_on"] = json!("failure"),
                Role::OnCompletion => step["run_on"] = json!("completion"),
            }
            step
        };
        let undoes = names(Vec::from_iter(self.undone));
        let cleanup = json!({ "name": "s3", "run_on": "always", "undoes": undoes });
        let spec = read(json!({ "steps": [step(0), step(1), step(2), cleanup] })).ok()?;
        let definition = (spec.rules().steps.clone(), spec.inherited(), Revision(version));
        let run = WorkflowRun::new(definition, RunTimes::default(), Values::new());
        Some(WorkflowRun { edition: Edition::Level10, ..run })
    }
}

/// The last successful process of a step.
#[derive(Clone, Debug)]
struct Work {
    inputs: Vec<Values>,
    version: Revision,
    is_undone: bool,
}

/// A run, and the work that its processes have done.
#[derive(Clone)]
struct World<'a> {
    graph: &'a Graph,
    run: WorkflowRun,
    work: [Option<Work>; 4],
    /// How each round began, and the bits of the steps that failed in it.
    story: Vec<(RepeatFrom, u8)>,
}

impl World<'_> {
    fn require(&self, holds: bool, at: usize, what: &str) {
        assert!(holds, "s{at} {what}: {:?} {:?} {}", self.graph, self.story, statuses(&self.run));
    }

    fn status(&self, at: usize) -> StepStatus {
        self.run.steps[at].status
    }

    fn inputs(&self, at: usize) -> Vec<Values> {
        // A marked step does not run again, so its results replace no work.
        let results =
            |it: usize| self.run.steps[it].mark.is_none().then(|| self.run.results_of(it));
        self.graph.inputs(at).into_iter().map(|it| results(it).unwrap_or_default()).collect()
    }

    /// Plays a round to its end. Returns `None` if one of the `failing` steps does not run in it.
    fn play(mut self, from: &RepeatFrom, mut failing: u8) -> Option<Self> {
        self.story.push((from.clone(), failing));
        let mut events = self.run.advance(Wall::EPOCH, run_values::ValueRules::Exact);
        while !events.is_empty() {
            for event in events {
                let (Event::Begins(at, _) | Event::Passed(at)) = event;
                let earlier = self.work[at].take();
                if event == Event::Begins(at, 0) {
                    self.check_start(at, earlier.as_ref(), from);
                    self.execute(at, failing >> at & 1 == 0);
                    failing &= !(1 << at);
                }
            }
            events = self.run.advance(Wall::EPOCH, run_values::ValueRules::Exact);
        }
        self.require(self.run.has_ended(), CLEANUP, "is never reached");
        for (at, work) in self.work.iter().enumerate() {
            let is_fresh = work.as_ref().is_none_or(|it| it.inputs == self.inputs(at));
            self.require(is_fresh, at, "is kept, but its input was replaced");
        }
        (failing == 0).then_some(self)
    }

    fn check_start(&self, at: usize, earlier: Option<&Work>, from: &RepeatFrom) {
        let Some(role) = self.graph.roles.get(at) else { return };
        let before = self.run.definition.before(at);
        for &other in &before {
            self.require(self.status(other).has_ended(), at, "overtakes an earlier step");
            let work = self.work[other].as_ref();
            self.require(work.is_none_or(|it| !it.is_undone), at, "builds on what was undone");
            let is_guarded = self.graph.roles[other..] == [Role::Approval, Role::Plain]
                || self.graph.roles[other..] == [Role::Approval, Role::Plain, Role::Plain];
            let is_approved = work.is_some_and(|it| it.version == self.run.revision);
            self.require(at != 2 || !is_guarded || is_approved, at, "was not approved");
        }
        let Some(earlier) = earlier.filter(|_| *role != Role::Approval) else { return };
        let is_new = |at: &usize| self.run.steps[*at].round == self.run.round;
        let has_cause = earlier.is_undone
            || before.iter().chain([&at]).any(|it| *from == RepeatFrom::Step(format!("s{it}")))
            || self.graph.inputs(at).iter().any(is_new)
            || (*role == Role::OnFailure && self.graph.parents(at).iter().any(is_new));
        self.require(has_cause, at, "has succeeded, and runs again without a cause");
    }

    fn execute(&mut self, at: usize, succeeds: bool) {
        if succeeds {
            let (inputs, version) = (self.inputs(at), self.run.revision);
            self.work[at] = Some(Work { inputs, version, is_undone: false });
            let results = values(json!({ "n": self.run.round }));
            self.run.on_success((at, 0), &NodeName::new("any").unwrap(), &results);
        }
        if let (CLEANUP, Some(work)) = (at, self.graph.undone.and_then(|it| self.work[it].as_mut()))
        {
            work.is_undone = true;
        }
        self.run.on_ended((at, 0), succeeds);
    }

    fn repeat(&self, version: &WorkflowRun, from: &RepeatFrom, failing: u8) -> Option<Self> {
        let run = self.run.repeated(version.clone(), from).unwrap();
        Self { run, ..self.clone() }.play(from, failing)
    }

    /// Tries each kind of repeat, and a further one that has to succeed. Returns their number.
    fn repeat_in_all_ways(&self, version: &WorkflowRun) -> usize {
        let mut ways = Vec::from([1, 2].map(|at| (RepeatFrom::Step(format!("s{at}")), 0)));
        let failed = Vec::from_iter((0..4).filter(|at| self.status(*at) == StepStatus::Failed));
        if !failed.is_empty() {
            ways.extend([0, 1, 2].map(|failing| (RepeatFrom::Failures, failing)));
        }
        for at in failed.into_iter().filter(|at| self.graph.roles.get(*at) == Some(&Role::Plain)) {
            let declared = version.step(at).unwrap().0.results.keys();
            let results = declared.map(|name| (name.clone(), (&json!(0)).into())).collect();
            let mark = DoneMark::new(format!("s{at}"), String::new(), String::new(), results);
            ways.push((RepeatFrom::Done(mark), 0));
        }
        for mut next in ways.iter().filter_map(|(from, it)| self.repeat(version, from, *it)) {
            if next.run.failure().is_some() {
                next = next.repeat(version, &RepeatFrom::Failures, 0).unwrap();
                next.require(next.run.failure().is_none(), CLEANUP, "ends a run that still fails");
            }
            if version.revision != self.run.revision {
                next.repeat(version, &RepeatFrom::Step("s2".to_owned()), 0);
            }
        }
        ways.len()
    }
}

#[test]
fn repeats_of_all_small_workflows_run_what_is_missing_and_nothing_else() {
    use Role::{Approval, MayFail, OnCompletion, OnFailure, Plain};
    let mut repeats = 0;
    for mut number in 0..27 * 45 * 3 {
        let mut digit = |base: usize| {
            let rest = number / base;
            std::mem::replace(&mut number, rest) % base
        };
        let graph = &Graph {
            edges: [(); 3].map(|()| [Edge::None, Edge::Parent, Edge::Reads][digit(3)]),
            roles: [
                [Plain, MayFail, Approval][digit(3)],
                [Plain, MayFail, Approval, OnFailure, OnCompletion][digit(5)],
                [Plain, OnFailure, OnCompletion][digit(3)],
            ],
            undone: digit(3).checked_sub(1),
        };
        let Some(run) = graph.run(1) else { continue };
        let changed = graph.roles.contains(&Approval).then(|| graph.run(2)).flatten();
        let new = World { graph, run, work: Default::default(), story: Vec::new() };
        for night in
            (0..=1 << CLEANUP).filter_map(|failing| new.clone().play(&RepeatFrom::Start, failing))
        {
            repeats += night.repeat_in_all_ways(changed.as_ref().unwrap_or(&new.run));
        }
    }
    assert!(repeats > 20_000, "{repeats}");
}
