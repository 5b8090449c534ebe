//! The keys and certificates of the machines, in plans with the feature `certificates`, and the
//! checker `credentials`:
//!
//! - A reachable member never expires.
//! - An agent that was away gets the new keys by itself, unless it was expelled or has expired.
//! - No step of a rotation locks a server out, and no server goes back to an older key.
//! - A rotation ends when all machines are well.
//! - A revoked credential admits nobody: see [`guests`].
//!
//! Keys are numbers that grow, and certificates last for seconds. Sessions do not depend on them.

mod guests;

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::node::credentials::{Credentials, KeyTask};
use cronclave_core::node::io::Input;
use cronclave_core::node::request::{Consistency, Reply, Request, Write};
use cronclave_core::state::State;
use cronclave_core::state::command_result::{Applied, Reject};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_scheduler::state::key_ring::{KeyId, KeyRing, KeySet, KeyStep};
use cronclave_scheduler::state::trust::{Certificate, Enrolment, Proof, TrustChange, TrustRefusal};

use self::guests::{Guests, Secret};
use super::clients::{Requester, author};
use super::machine::host_name;
use super::{Event, Sim};
use crate::check::cluster::health::RECOVERY;
use crate::check::coverage::Situation;
use crate::check::observations::{Answer, OpId};
use crate::plan::{CERTIFICATES, Options, Range};
use crate::random::RandomStream;

const CHECKER: &str = "credentials";

/// The lifetime of a certificate in a short plan.
const LIFETIME: Duration = Duration::from_secs(12);

/// How long a driver takes to begin a task.
const TASK_DELAY: Range = Range::micros(100, 30_000);

const FIRST_KEYS: KeySet = KeySet { in_use: KeyId(1), also: None };

/// The directories `trust` of all machines, and the requests about them.
#[derive(Debug)]
pub(super) struct KeyStores {
    draws: RandomStream,
    stored: Vec<Credentials>,
    open: BTreeMap<OpId, Pending>,
    guests: Guests,
}

/// What follows the answer to a request.
#[derive(Debug)]
enum Pending {
    /// A server reads its state for an application, or writes that. `true` once it has written.
    Application(Applicant, Enrolment, bool),
    Revocation(Vec<Secret>),
}

#[derive(Clone, Copy, Debug)]
enum Applicant {
    /// The agent on a machine, in one life of its node.
    Agent(usize, u64),
    /// A guest, and whether its credential was revoked before it asked.
    Guest { is_revoked: bool },
}

impl KeyStores {
    pub(super) fn new(options: &Options) -> Self {
        let first = Credentials { keys: Some(FIRST_KEYS), ..Credentials::default() };
        let (draws, stored) =
            (RandomStream::new(options.seed, "keys"), vec![first; options.machines()]);
        Self { draws, stored, open: BTreeMap::new(), guests: Guests::default() }
    }

    fn of(&self, host: usize) -> KeySet {
        self.stored[host].keys.unwrap_or(FIRST_KEYS)
    }
}

/// Returns the proof of a member that shows a certificate.
fn shown(public_key: Secret, signer: KeyId, issued: Option<Wall>) -> Proof {
    Proof::Certificate { public_key, signer: Some(signer), issued, team: None, is_member: true }
}

impl Sim {
    pub(super) fn has_certificates(&self) -> bool {
        self.options.features.get(CERTIFICATES) > 0 && self.options.level >= Level::TRUST.0
    }

    fn lifetime(&self) -> Duration {
        LIFETIME * self.options.period.max(self.options.slowness())
    }

    fn promise(&mut self, holds: bool, text: impl FnOnce() -> String) {
        self.own_checks.compared(CHECKER, 1);
        if !holds {
            self.violated(CHECKER, &text());
        }
    }

    /// Tells a node that starts what its machine has stored.
    pub(super) fn load_credentials(&mut self, host: usize) {
        let stored = self.keys.stored[host];
        match self.machines[host].config.is_server() {
            _ if !self.has_certificates() => {}
            false if stored.issued.is_none() => self.certify_by_hand(host),
            _ => self.store(host, Credentials { is_confirmed: false, ..stored }),
        }
    }

    fn store(&mut self, host: usize, credentials: Credentials) {
        self.keys.stored[host] = credentials;
        self.give(host, Input::Credentials(credentials));
    }

    /// Gives an agent a certificate that the cluster has not recorded, as older versions did.
    fn certify_by_hand(&mut self, host: usize) {
        let keys = (0..self.machines.len()).map(|it| self.keys.of(it)).max_by_key(|it| it.in_use);
        let (issued, expires) = (Some(self.wall()), Some(self.wall() + self.lifetime()));
        self.store(host, Credentials { keys, issued, expires, ..Credentials::default() });
    }

    /// A node has a task for its driver.
    pub(super) fn queue_key_task(&mut self, host: usize, task: KeyTask) {
        let (delay, life) = (self.keys.draws.span(TASK_DELAY), self.machines[host].life);
        self.after(delay, Event::Keys { host, life, task: Box::new(task) });
    }

    pub(super) fn on_key_task(&mut self, host: usize, task: KeyTask) {
        match task {
            KeyTask::Remember(_) => {}
            KeyTask::Follow(ring) => self.follow_ring(host, &ring),
            KeyTask::Renew(_) => self.renew(host),
            KeyTask::Take(step) => {
                self.check_step(host, &step);
                self.ask_about_keys(host, Some(TrustChange::Key(step)), None);
            }
        }
    }

    fn follow_ring(&mut self, host: usize, ring: &KeyRing) {
        let (old, disk) = (self.keys.of(host), self.machines[host].disk_faults);
        let Some(new) = ring.keys_for(old).filter(|it| *it != old) else { return };
        self.promise(new.in_use >= old.in_use, || format!("n{} goes back to {new:?}", host + 1));
        if !(disk.is_full || disk.hangs) {
            self.store(host, Credentials { keys: Some(new), ..Credentials::default() });
        }
    }

    fn check_step(&mut self, leader: usize, step: &KeyStep) {
        let Some(node) = &self.machines[leader].host else { return };
        let is_ready = |keys: KeySet| match step {
            KeyStep::Add { .. } => true,
            KeyStep::Use(new) => keys.accepts(*new) || keys.in_use > *new,
            KeyStep::Retire(old) => keys.in_use > *old,
        };
        // A learner may have been added since the leader decided.
        let status = node.status();
        let mut servers = status.members.iter().filter(|it| status.voters.contains(it.0));
        let late = servers.find(|(id, _)| {
            !self.ids.iter().any(|it| it.0 == **id && is_ready(self.keys.of(it.1)))
        });
        let late = late.map(|(_, server)| server.name.clone());
        self.promise(late.is_none(), || {
            format!("\"{step}\" locks {} out", late.unwrap_or_default())
        });
    }

    /// Lets an agent ask a server that it reaches, mostly the leader.
    fn renew(&mut self, host: usize) {
        let reaches = |it: &usize| {
            let machine = &self.machines[*it];
            machine.config.is_server() && machine.host.is_some() && self.view().is_linked(host, *it)
        };
        let mut servers = Vec::from_iter((0..self.machines.len()).filter(reaches));
        // The real one tries them in turn, and so finds one that works.
        if servers.iter().any(|it| self.facts.health.serves(*it) && Some(*it) == self.leader()) {
            servers.retain(|it| {
                self.facts.health.serves(*it)
                    && (Some(*it) == self.leader() || self.calm_since().is_some())
            });
        }
        if servers.is_empty() {
            return;
        }
        let (via, signer) =
            (servers[self.keys.draws.index(servers.len())], self.keys.of(host).in_use);
        let (public_key, issued) = ([0; 32], self.keys.stored[host].issued);
        let proof = shown(public_key, signer, issued);
        let (node, life) = (self.machines[host].config.name.clone(), self.machines[host].life);
        let request = Enrolment { node, public_key, proof, signer, lifetime: self.lifetime() };
        self.ask_about_keys(
            via,
            None,
            Some(Pending::Application(Applicant::Agent(host, life), request, false)),
        );
    }

    /// Writes a change, or without one reads the state.
    fn ask_about_keys(&mut self, via: usize, change: Option<TrustChange>, next: Option<Pending>) {
        // From the end of the plan on, only an agent that cannot work keeps the cluster busy.
        let lacks_key = match next {
            Some(Pending::Application(Applicant::Agent(host, _), ..)) => {
                !self.keys.of(host).accepts(self.keys.of(via).in_use)
            }
            _ => false,
        };
        if self.now >= self.end && !lacks_key {
            return;
        }
        self.ask(Requester::Nobody, via, |sim, op| {
            sim.keys.open.extend(next.map(|it| (op, it)));
            let write = |it| Request::WriteBy(author(op), Write::Trust(Box::new(it)));
            change.map_or(Request::Read(Consistency::Linearizable), write)
        });
    }

    /// Continues what has waited for the answer to `op`.
    pub(super) fn on_key_answer(&mut self, op: OpId, via: usize, answer: &Answer) {
        let (Some(pending), Answer::Reply(reply)) = (self.keys.open.remove(&op), answer) else {
            return;
        };
        match (pending, reply) {
            (Pending::Revocation(secrets), Reply::Written(it))
                if !matches!(**it, Applied::Rejected(_)) =>
            {
                self.keys.guests.revoked.extend(secrets);
            }
            (Pending::Application(who, request, _), Reply::Written(it)) => {
                if let Applied::Rejected(Reject::Trust(refusal)) = **it {
                    return self.on_decision(who, &request, via, Err(refusal));
                }
                self.ask_about_keys(via, None, Some(Pending::Application(who, request, true)));
            }
            (Pending::Application(who, request, is_written), Reply::View(view)) => {
                self.decide((who, request, is_written), via, &view.state);
            }
            _ => {}
        }
    }

    /// Does with an application what the driver of the server `via` does.
    fn decide(
        &mut self,
        (who, mut request, is_written): (Applicant, Enrolment, bool),
        via: usize,
        state: &State,
    ) {
        let registry = state.registry();
        self.follow_ring(via, registry.ring());
        if state.level() < Level::TRUST
            || registry.ring().keys_for(self.keys.of(via)).is_some_and(|it| it != self.keys.of(via))
        {
            return;
        }
        request.signer = self.keys.of(via).in_use;
        let now = if is_written {
            state.last_stamp()
        } else {
            self.machines[via].clock.now(self.now).wall
        };
        match registry.decide(state.access(), &request, now) {
            Ok(due) if registry.certificates().get(&request.node) != Some(&due) => {
                if !is_written {
                    let change = TrustChange::Enrol(request.clone());
                    self.ask_about_keys(
                        via,
                        Some(change),
                        Some(Pending::Application(who, request, true)),
                    );
                }
            }
            decision => self.on_decision(who, &request, via, decision),
        }
    }

    fn on_decision(
        &mut self,
        who: Applicant,
        request: &Enrolment,
        via: usize,
        decision: Result<Certificate, TrustRefusal>,
    ) {
        match (who, decision) {
            (Applicant::Guest { is_revoked }, decision) => {
                self.on_guest(request, is_revoked, decision.ok())
            }
            (Applicant::Agent(host, life), _) if self.machines[host].life != life => {}
            (Applicant::Agent(host, _), Ok(Certificate { issued, expires, .. })) => {
                if !self.keys.of(via).accepts(self.keys.of(host).in_use) {
                    self.checkers.note(Situation::RotationMissed);
                }
                let (keys, issued, expires) =
                    (Some(self.keys.of(via)), Some(issued), Some(expires));
                let new = Credentials { keys, issued, expires, ..Credentials::default() };
                self.store(host, Credentials { is_confirmed: true, ..new });
            }
            (Applicant::Agent(host, _), Err(refusal)) => {
                let (machine, stored) = (&self.machines[host], self.keys.stored[host]);
                let is_member = !machine.is_expelled && machine.certified == Wall::EPOCH;
                let Proof::Certificate { issued, .. } = request.proof else { return };
                let is_valid = issued == stored.issued
                    && stored.is_confirmed
                    && stored.expires > Some(self.wall() + LIFETIME / 6)
                    && self.view().has_right_clocks(self.now - self.lifetime());
                self.promise(!(is_member && is_valid), || {
                    format!("n{} is locked out: {refusal}", host + 1)
                });
                if !self.machines[host].is_expelled {
                    self.certify_by_hand(host);
                }
            }
        }
    }

    /// Checks that no certificate and no rotation is overdue.
    pub(super) fn check_credentials(&mut self) {
        if !self.has_certificates() || self.now >= self.end {
            return;
        }
        let Some(state) = self.newest_state().filter(|it| it.level() >= Level::TRUST) else {
            return;
        };
        let (wall, slack) = (self.wall(), self.lifetime() * 2 / 3);
        let is_plain = self.view().has_right_clocks(self.now - self.lifetime())
            && (self.options.loss, self.options.tail) == (0, 0);
        let agents = self.options.servers..self.options.servers + self.options.agents;
        for host in agents.clone() {
            let is_expired = self.keys.stored[host].expires.is_some_and(|end| end <= wall);
            let since = self.facts.health.serves_since(host);
            if is_plain
                && since
                    .is_some_and(|it| it + RECOVERY * self.view().slowness() + slack <= self.now)
            {
                self.promise(!is_expired, || {
                    format!(
                        "the certificate of {} expires, though it is reachable",
                        host_name(host)
                    )
                });
            }
            if is_expired && !self.machines[host].is_expelled {
                self.certify_by_hand(host);
            }
        }
        let nodes = || self.machines.iter().filter_map(|it| it.host.as_deref());
        let is_complete = self.machines[agents].iter().all(|it| it.host.is_some())
            && nodes()
                .flat_map(|it| it.status().members.keys())
                .all(|id| nodes().any(|it| it.id == *id));
        if is_complete && self.calm_since().is_some_and(|it| it + slack <= self.now) {
            let is_late =
                state.registry().ring().rotation().is_some_and(|it| it.begun + slack < wall);
            self.promise(!is_late, || {
                "a rotation does not end, though nothing is wrong".to_owned()
            });
        }
    }
}
