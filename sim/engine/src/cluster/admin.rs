//! The administrator: a client that changes tokens, roles and the notification rule, and expels
//! agents. Some of its changes are not allowed, such as deleting a role that a token has.

use std::time::Duration;

use cronclave_core::jobs::access::{AccessChange, Rank, Role, Token};
use cronclave_core::node::request::{Request, Write};

use super::clients::Requester;
use super::random_jobs::notify;
use super::{Event, Sim};
use crate::plan::Range;

/// Pause between two changes.
const PAUSE: Range = Range::micros(10_000, 1_000_000);

/// Names of roles. The last one is built in.
const ROLES: [&str; 3] = ["backup", "deploy", "viewer"];

impl Sim {
    /// Makes the next of `left` changes.
    pub(super) fn on_admin(&mut self, left: u32) {
        if left == 0 || self.now >= self.end {
            return;
        }
        let gap = Duration::from_secs(self.draws.admin.number(1..=5));
        match self.draws.admin.number(0..=5) {
            0 => self.administer(notify(Some(gap))),
            1 => {
                // As a tool does that replaces a rule.
                self.administer(notify(None));
                self.administer(notify(Some(gap)));
            }
            _ => {
                let change = self.some_access_change();
                self.administer(Write::Access(change));
            }
        }
        let pause = self.draws.admin.span(PAUSE);
        self.after(pause, Event::Admin(left - 1));
    }

    fn some_access_change(&mut self) -> AccessChange {
        let (at, draws) = (self.wall(), &mut self.draws.admin);
        let name = format!("token-{}", draws.index(3));
        let own_role = ROLES[draws.index(ROLES.len() - 1)].to_owned();
        match draws.number(0..=7) {
            0..=2 => {
                let role = ROLES[draws.index(ROLES.len())].to_owned();
                let hash = [draws.any().to_le_bytes()[0]; 32];
                let expires = draws.chance(300_000).then(|| at + Duration::from_secs(60));
                AccessChange::Grant {
                    name,
                    token: Token { hash, role, created: at, expires, used: None },
                }
            }
            3 => AccessChange::Revoke { name },
            // Servers report the use of a token in any order.
            4 => AccessChange::Used { name, at: at - Duration::from_secs(draws.number(0..=60)) },
            5 => AccessChange::DropRole { name: own_role },
            _ => {
                let rank = Rank::ALL[draws.index(Rank::ALL.len())];
                let jobs = vec![format!("job-{}*", draws.index(10))];
                AccessChange::SetRole {
                    name: own_role,
                    role: Role { rank, jobs, labels: Vec::new(), teams: Vec::new() },
                }
            }
        }
    }

    fn administer(&mut self, write: Write) {
        let via = self.draws.admin.index(self.options.servers);
        self.ask(Requester::Nobody, via, |_, _| Request::Write(write));
    }

    /// Revokes the certificate of the agent on `host`.
    pub(super) fn expel(&mut self, host: usize) {
        self.machines[host].is_expelled = true;
        let node = self.machines[host].config.name.clone();
        self.administer(Write::Access(AccessChange::Expel { node, at: self.wall() }));
    }

    /// Stops an expelled agent, and gives it a new certificate for its next start.
    pub(super) fn certify(&mut self, host: usize) {
        if std::mem::take(&mut self.machines[host].is_expelled) {
            self.exit(host, "it gets a new certificate");
            self.machines[host].certified = self.wall() + Duration::from_micros(1);
        }
    }
}
