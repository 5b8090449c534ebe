//! Detects on machines and links the situations in which bugs were found: [`Past`].

use std::time::Duration;

use cronclave_core::codec::decode;
use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::consensus::{Role, SnapshotMeta, Status};
use cronclave_core::decoding::decode_envelope;
use cronclave_core::dispatch::message::{Message as Dispatch, Progress, Report};
use cronclave_core::dispatch::timing::Schedules;
use cronclave_core::id::{ExecutionId, LogIndex, NodeName, Revision};
use cronclave_core::node::io::{Event, Input};
use cronclave_core::node::message::Message;
use cronclave_core::node::order_in;
use cronclave_core::node::request::{Reply, Request, RequestError, Write};
use cronclave_core::time::Mono;

use super::Sim;
use crate::check::coverage::Situation::{self, *};
use crate::check::observations::{Answer, Observation};
use crate::plan::{Action, Place};

/// Gossip has not noticed an absence that is shorter than this.
const UNNOTICED: Duration = Duration::from_secs(5);

/// What has to be remembered of a machine to detect these situations.
#[derive(Debug, Default)]
pub(super) struct Past {
    /// The last time that the machine's node went down.
    fell: Mono,
    /// The last time that the machine's node became the leader.
    elected: Mono,
    /// The machine on which a copy of its disk was started.
    copy: Option<usize>,
    /// Its life when an image of its disk was taken, and the end of its log then.
    image: Option<(u64, Option<LogIndex>)>,
    /// The machines that its node has met.
    met: Vec<usize>,
    /// The order among the last records that it has written.
    order: Option<ExecutionId>,
    /// The time of the last truncation of the log, and the first entry that was removed.
    cut: Option<(Mono, LogIndex)>,
    /// The last revision of a job that it was asked to change while several times were due.
    changed: Option<Revision>,
    /// Its newest snapshot, and whether an older one was finished after it.
    snapshot: (LogIndex, bool),
}

impl Sim {
    fn note_if(&mut self, situation: Situation, holds: bool) {
        if holds {
            self.checkers.note(situation);
        }
    }

    fn raft_of(&self, host: usize) -> Option<&Status> {
        Some(self.machines[host].host.as_deref().filter(|it| it.is_at_rest())?.status())
    }

    /// A step of the plan is about to be carried out on `hosts`.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most actions are none of these")]
    pub(super) fn recall_step(&mut self, action: &Action, hosts: &[usize]) -> Option<()> {
        let (host, servers) = (*hosts.first()?, 0..self.options.servers);
        let (machine, last) = (&self.machines[host], |it| self.checkers.written_log(it).last());
        let has_started = machine.past.order.map(|id| machine.processes.contains_key(&id));
        match action {
            Action::Copy(..) => self.machines[host].past.copy = Some(hosts[1]),
            Action::Image(_) => self.machines[host].past.image = Some((machine.life, last(host))),
            Action::SetBack(_) => {
                let committed = self.checkers.committed();
                machine.past.image.filter(|it| it.0 == machine.life && it.1 < committed)?;
                let behind = servers.clone().filter(|it| *it == host || last(*it) < committed);
                self.note_if(SetBackBesideLaggards, behind.count() > servers.len() / 2);
                self.checkers.note(SetBackToLastStart);
            }
            Action::Stop(_) => self.note_if(StoppedBeforeStart, !has_started?),
            Action::Rot(_, Place::End) => self.note_if(RotBehindStart, has_started?),
            Action::Hang(..) => {
                let leader = self.leader()?;
                let hangs = |from: usize, to: usize| self.hung[to][from] || hosts == [from, to];
                let heard_by: Vec<_> =
                    servers.filter(|it| *it != leader && !hangs(leader, *it)).collect();
                self.note_if(LeaderHeardByOne, matches!(heard_by[..], [one] if hangs(one, leader)));
            }
            _ => {}
        }
        None
    }

    /// Something is shown to the checkers.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most observations are none of these")]
    pub(super) fn recall(&mut self, seen: &Observation<'_>) -> Option<()> {
        match *seen {
            Observation::Down { host, .. } => self.machines[host].past.fell = self.now,
            Observation::Boot { host, recovered, .. } => self.recall_boot(host, recovered)?,
            Observation::Event { host, event } => self.recall_event(host, event)?,
            Observation::Written { host, records: records @ [_, ..], .. } => {
                let machine = &mut self.machines[host];
                machine.past.order = records.iter().find_map(|it| Some(order_in(it)?.0));
                for record in records {
                    if let Record::Truncate { from } = record {
                        machine.past.cut = Some((self.now, *from));
                    }
                }
                let id = (machine.has_left && machine.past.order.is_some())
                    .then(|| machine.config.id())?;
                self.note_if(
                    OrderForLeaver,
                    !self.raft_of(self.leader()?)?.members.contains_key(&id),
                );
            }
            Observation::Asked { via, request: Request::Write(Write::PutJob(spec)), .. } => {
                let state = self.newest_state()?;
                let job =
                    state.job(&spec.name).filter(|it| state.pauses().of(&it.spec).is_none())?;
                let second = Schedules::default().next_after(
                    &state,
                    job,
                    job.next.filter(|it| *it < self.wall())?,
                );
                second.filter(|it| *it < self.wall() && !job.spec.disabled)?;
                let is_again =
                    self.machines[via].past.changed.replace(job.revision) == Some(job.revision);
                self.note_if(
                    if is_again { ChangedTwiceWhileDue } else { ChangedWhileDue },
                    !job.spec.has_times_of(spec),
                );
            }
            Observation::Status { host, status, .. } => {
                let (at, from) = self.machines[host].past.cut.take()?;
                self.note_if(CutAndCommitted, at == self.now && status.committed >= Some(from));
            }
            Observation::Snapshot { host, index } => {
                let newest = &mut self.machines[host].past.snapshot;
                *newest = (index.max(newest.0), index <= newest.0);
            }
            Observation::Answered {
                answer: Answer::Reply(Reply::Failed(RequestError::Unknown)),
                ..
            } => {
                let mut nodes = self.machines.iter().filter_map(|it| it.host.as_deref());
                let stops = nodes.find(|it| !it.is_at_rest())?.stops;
                self.note_if(StoppedWithProposal, stops.is_some());
            }
            _ => {}
        }
        None
    }

    fn recall_boot(&mut self, host: usize, disk: &Recovered) -> Option<()> {
        self.machines[host].past.met.clear();
        let (machine, grace) =
            (&self.machines[host], Duration::from_secs(self.options.grace.into()));
        let is_reborn = machine.lost_disks > 0
            && machine.boots == 1
            && self.now < machine.past.fell + UNNOTICED;
        let is_old = |leader: usize| self.machines[leader].past.elected + grace < self.now;
        self.note_if(RebornUnnoticed, is_reborn && self.leader().is_some_and(is_old));
        let last =
            decode::<SnapshotMeta>("snapshot", &disk.snapshot.as_ref()?.meta).ok()?.last_log_id?;
        self.note_if(StartAfterLateSnapshot, self.machines[host].past.snapshot.1);
        let (_, term, _) = disk.entries.iter().find(|(index, ..)| index.0 == last.index)?;
        self.note_if(LogContradictsSnapshot, term.0 != *last.leader_id);
        None
    }

    fn recall_event(&mut self, host: usize, event: &Event) -> Option<()> {
        let (machines, servers) = (&self.machines, self.options.servers);
        let named = |name: &NodeName| machines.iter().position(|it| it.config.name == *name);
        if let Event::LeadershipWon(_) = event {
            let up = || machines[..servers].iter().filter(|it| it.host.is_some() && !it.is_paused);
            let wrong = up().filter(|it| it.clock.off(self.now).as_secs() > 60).count();
            let outvote = up().count() < wrong * 2 && wrong * 2 < servers;
            let is_later = machines[servers..].iter().any(|it| it.past.copy == Some(host));
            self.note_if(WrongClocksOutvote, outvote);
            self.note_if(LaterServerLeadsCopied, is_later);
            self.machines[host].past.elected = self.now;
        } else if let (Event::LeaderKnown { .. }, false) = (event, self.options.is_server(host)) {
            let has_met = machines[host].past.met.contains(&self.leader()?);
            self.note_if(LeaderKnownByHearsay, !has_met);
        } else if let Event::MemberDown { .. } = event {
            let is_member = self.checkers.written_log(host).last().is_some();
            self.note_if(RebornLostSessions, machines[host].lost_disks > 0 && !is_member);
        } else if let (Event::MemberUp { name, .. }, false) = (event, self.options.is_server(host))
        {
            let (peer, own) = (named(name)?, &machines[host].past);
            let copy = machines[peer].past.copy.filter(|it| !machines[*it].is_copy());
            let is_cut = self.leader().is_some_and(|leader| self.net.is_cut(peer, leader));
            for (situation, holds) in [
                (AgentMetDoubt, self.raft_of(peer).is_some_and(|it| it.doubt.is_some())),
                (CopiedMetLaterServer, own.copy == Some(peer)),
                (OriginalFoundByGossip, copy.is_some() && is_cut),
                (OtherAtAddressOfCopy, copy.is_some_and(|it| own.met.contains(&it))),
            ] {
                self.note_if(situation, holds);
            }
            self.machines[host].past.met.push(peer);
        }
        None
    }

    /// The node on `host` gets these inputs from the network.
    pub(super) fn recall_inputs(&mut self, host: usize, inputs: &[Input]) -> Option<()> {
        let is_deposed =
            |it: &&Status| it.role == Role::Leader && it.last < self.checkers.committed();
        let known = self.raft_of(host).filter(is_deposed)?.last;
        let is_news = |message: &Message| {
            matches!(message, Message::Dispatch(Dispatch::Report(Report { execution, progress }))
                if matches!(progress, Progress::Finished(_)) && Some(execution.claim) > known)
        };
        for input in inputs {
            if let Input::Frame { payload, .. } = input {
                let envelope = decode_envelope(payload).ok()?;
                self.note_if(DeposedLeaderGotResult, envelope.messages.iter().any(is_news));
            }
        }
        None
    }
}
