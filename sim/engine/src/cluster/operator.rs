//! An operator who watches the nodes, and takes their failure tolerance at its word. The checker
//! `reports` judges the answers.

use std::time::Duration;

use cronclave_core::dispatch::output::{Patience, Position, Question};
use cronclave_core::node::request::Request;

use super::Sim;
use super::clients::Requester;
use super::job_processes::OUTPUT;
use crate::check::observations::{Answer, OpId};
use crate::clock::MONO_BEGIN;
use crate::plan::{Action, Target};

/// The operator watches this long after a machine or a link has changed.
const WATCH: Duration = Duration::from_secs(90);

impl Sim {
    /// Has the last answers judged, and asks each node that is well again.
    pub(super) fn watch(&mut self) {
        self.check(|it, view, sink| it.reports.check(view, sink));
        if self.now >= self.end || self.now > self.facts.changed.max(MONO_BEGIN) + WATCH {
            return;
        }
        for host in 0..self.machines.len() {
            if self.view().is_well(host) {
                self.ask(Requester::Operator, host, |_, _| Request::Members);
                self.ask(Requester::Operator, host, |_, _| Request::Status);
            }
        }
        self.follow_output();
    }

    /// Asks some server for the output of some process.
    fn follow_output(&mut self) {
        let host = self.draws.admin.index(self.machines.len());
        let Some(&execution) = self.machines[host].processes.keys().next_back() else { return };
        let (node, via) = (self.machines[host].config.id(), self.some_server());
        let from = self.draws.admin.index(OUTPUT.len());
        let question =
            Question { execution, from: Position::Byte(from as u64), patience: Patience::AtOnce };
        self.ask(Requester::Operator, via, |sim, op| {
            sim.check(|it, view, _| it.reports.on_output_asked(view, (op, via), host, from));
            Request::Output { node, question }
        });
    }

    pub(super) fn operator_answered(&mut self, op: OpId, via: usize, answer: &Answer) {
        self.check(|it, view, sink| it.reports.on_answer(view, sink, (op, via), OUTPUT, answer));
    }

    /// Kills as many healthy servers as the highest lasting claim of a server allows.
    pub(super) fn lose_spare(&mut self) {
        self.spared.clear();
        let claim = self.check(|it, view, _| it.reports.tolerance.highest_claim(view));
        let Some((spare, mut healthy)) = claim else { return };
        for _ in 0..spare {
            let host = healthy.remove(self.draws.crash.index(healthy.len()));
            let kill = Action::Kill(Target::Host(host));
            self.note_step(&kill);
            self.act(&kill);
        }
        self.spared = healthy.into_iter().map(Target::Host).collect();
    }
}
