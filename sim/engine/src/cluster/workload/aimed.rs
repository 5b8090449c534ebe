//! Requests that an aim sends at an event. Clients draw them as usual, but about the job, the run
//! or the node of that event.

use cronclave_core::history::query::Select;
use cronclave_core::id::NodeName;
use cronclave_core::jobs::execution::Execution;
use cronclave_core::node::request::{Request, Write};
use cronclave_core::state::level::Level;

use super::{Client, Purpose, TRIES_MAX, job_name, team_of};
use crate::cluster::Sim;
use crate::cluster::aim_events::Occurrence;
use crate::cluster::clients::Requester;
use crate::plan::RequestKind;

impl Sim {
    /// Returns the server that gets a request at an event: the one on `host`, or else the leader.
    ///
    /// Checkers and other clients rely on the features of the plan, so there is none for a request
    /// that these lack. There is none either if clients do not write the event's job.
    pub(in crate::cluster) fn server_for(
        &self,
        kind: RequestKind,
        host: usize,
        event: &Occurrence,
    ) -> Option<usize> {
        let (name, level) = kind.describe();
        let is_possible = self.options.features.get(name) > 0
            && level <= self.aims.state.level()
            && (event.job.is_none() || self.number_of_job(event).is_some());
        if !is_possible {
            return None;
        }
        let is_ready = self.machines[host].host.as_ref().is_some_and(|it| it.is_at_rest());
        if is_ready && self.options.is_server(host) { Some(host) } else { self.leader() }
    }

    fn number_of_job(&self, event: &Occurrence) -> Option<usize> {
        let name = &event.job.as_ref()?.spec.name;
        (0..self.options.jobs).find(|number| job_name(&self.options, *number) == *name)
    }

    /// Sends a request of this kind to the server `via`. Returns whether there was one to send.
    pub(in crate::cluster) fn ask_about(
        &mut self,
        kind: RequestKind,
        via: usize,
        event: &Occurrence,
    ) -> bool {
        let (features, state) = (self.options.features.clone(), self.aims.state.clone());
        let (number, mut is_sent) = (self.number_of_job(event), false);
        self.ask_as_client((Requester::Nobody, via), (&features, &state), |client| {
            let request = client.request_about(kind, number, event.execution.as_deref());
            is_sent = request.is_some();
            request
        });
        is_sent
    }
}

impl Client<'_> {
    /// Returns a request about the job with this number and this execution, as far as given.
    fn request_about(
        &mut self,
        kind: RequestKind,
        number: Option<usize>,
        execution: Option<&Execution>,
    ) -> Option<Request> {
        let number = number.unwrap_or_else(|| self.draws.index(self.options.jobs));
        let name = job_name(self.options, number);
        self.team = team_of(self.options, number).filter(|_| self.state.level() >= Level::TEAMS);
        if self.team.and_then(|team| self.found_team(team)).is_some() {
            return None;
        }
        self.remember_runs();
        self.used.push(kind.describe().0);
        let mut ended = self.memory.runs.iter().filter(|_| kind == RequestKind::Rerun);
        if let Some(&(_, run)) =
            ended.find(|(job, id)| *job == name && self.state.open_execution(*id).is_none())
        {
            return Some(self.read_for(Purpose::Rerun, name, Select::One(run)));
        }
        let mut request = (0..TRIES_MAX).find_map(|_| self.request_of(kind, name.clone()))?;
        if let (Request::Write(write) | Request::WriteBy(_, write), Some(it)) =
            (&mut request, execution)
        {
            self.redirect(write, it);
        }
        Some(request)
    }

    /// Turns a cancel to the run of an execution, and a drain to its agent.
    fn redirect(&mut self, write: &mut Write, to: &Execution) {
        if let Write::Cancel { execution, .. } = write {
            *execution =
                if to.course.step.is_some() && self.happens(80) { to.run() } else { to.id };
        } else if let (Write::Node(name, _), Some(node)) = (write, &to.node)
            && self.is_agent(&node.name)
        {
            *name = node.name.clone();
        }
    }

    fn is_agent(&self, name: &NodeName) -> bool {
        self.machines.iter().any(|it| it.config.name == *name && !it.config.is_server())
    }
}
