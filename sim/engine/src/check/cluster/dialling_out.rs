//! The checker `dialling out`: an agent without open ports finds the leader if it reaches the
//! servers in service, whatever is wrong with the others.

use std::time::Duration;

use super::health::RECOVERY;
use super::sink::Sink;
use super::stopwatches::Stopwatches;
use super::view::View;
use crate::words::host_name;

const CHECKER: &str = "dialling out";

/// The time that an agent may spend on one server that leads it nowhere.
const DEAD_END_MAX: Duration = Duration::from_secs(16);

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct DiallingOut {
    /// The agents that could have a session with the leader, and have none.
    astray: Stopwatches<usize>,
}

impl DiallingOut {
    pub(crate) fn check(&mut self, view: &View<'_>, sink: &mut Sink) {
        let (options, health) = (view.options, &view.facts.health);
        let Some(leader) = view.leader().filter(|it| health.serves(*it)) else {
            return self.astray.stop_all();
        };
        let servers = view.hosts().filter(|it| options.is_server(*it));
        let (good, bad): (Vec<usize>, Vec<usize>) = servers.partition(|it| health.serves(*it));
        let bound = RECOVERY * view.slowness() + DEAD_END_MAX * bad.len() as u32;
        let mut astray = Vec::new();
        for host in options.servers..options.servers + options.dial_out {
            if view.is_well(host) && good.iter().all(|server| view.is_linked(host, *server)) {
                sink.compared(CHECKER, 1);
                astray.extend((!view.has_session(host, leader)).then_some(host));
            }
        }
        for (host, since) in self.astray.run_only(view.now, astray) {
            if since.max(view.facts.changed) + bound < view.now {
                let (agent, leader) = (host_name(host), host_name(leader));
                let text = format!("{agent} has not found the leader {leader} for {bound:?}");
                sink.violated(CHECKER, &text);
            }
        }
    }
}
