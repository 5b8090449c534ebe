//! Notices about the cluster's time zone. The setting `timezone` applies only when a cluster is
//! founded.

use super::Lead;
use crate::node::io::Event;
use crate::node::peers::Peers;
use crate::node::policy::ZoneOrigin;
use crate::node::replica::Replica;

impl Lead {
    /// Reports, when this node founds a cluster, that jobs do not run on the machine's local time.
    pub(super) fn propose_zone_at_bootstrap(&mut self) {
        if let ZoneOrigin::Machine(machine) = &self.policy.zone {
            let zone = &self.config.timezone;
            let text = format!(
                "this machine uses the time zone {machine}, but jobs without a timezone run on \
                 {zone}, because the setting timezone is not set; to change this: cronclave \
                 timezone {machine}"
            );
            self.event(Event::SettingNotice(text));
        }
    }

    /// Reports once if the time zone in the configuration is not that of the cluster. Every server
    /// does this, whoever leads.
    pub(in crate::node) fn check_zone(&mut self, peers: &Peers, replica: &Replica) {
        if self.zone_is_checked || self.policy.zone != ZoneOrigin::Set {
            return;
        }
        // Until then the applied state may be old.
        if peers.leader().is_none() || !replica.has_applied_all() {
            return;
        }
        let known = replica.read(|state| state.cluster().map(|_| state.timezone().to_owned()));
        let Some(mut zone) = known.flatten() else { return };
        self.zone_is_checked = true;
        if zone.is_empty() {
            "UTC".clone_into(&mut zone);
        }
        let wanted = &self.config.timezone;
        if zone != *wanted {
            let text = format!(
                "the setting timezone ({wanted}) has no effect, because the cluster already \
                 exists: jobs without a timezone run on {zone}; to change this: cronclave timezone \
                 {wanted}"
            );
            self.event(Event::SettingNotice(text));
        }
    }
}
