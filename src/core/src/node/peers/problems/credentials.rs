//! Problems with the certificates of other members, and with a rotation of the key.

use std::time::Duration;

use super::{CERTIFICATE_LEFT, CERTIFICATE_URGENT, Found, Known, Severity, names};
use crate::id::NodeName;
use crate::state::State;

/// Remaining validity below which a certificate of the cluster's own authority is a problem. Its
/// renewal is two months late by then.
const AUTOMATIC_LEFT: Duration = Duration::from_secs(180 * 86_400);

/// How long a rotation may take before that is a problem.
const ROTATION_WITHIN: Duration = Duration::from_secs(60);

impl Found {
    pub(super) fn in_credentials(&mut self, known: &Known<'_>, state: &State) {
        let renew = "start the node, and upgrade it if it is older than 0.6.0; its log says why it \
                     cannot renew. After the end it needs a new join token";
        self.in_certificates(known, true, AUTOMATIC_LEFT, renew);
        let replace = "replace tls-cert-file or tls-ca-file there: systemctl reload cronclave";
        self.in_certificates(known, false, CERTIFICATE_LEFT, replace);
        let awaited = Vec::from_iter(known.status.observed.key_waits.keys());
        if let Some(rotation) = state.registry().ring().rotation()
            && known.right_time() >= rotation.begun + ROTATION_WITHIN
        {
            let nodes = if awaited.is_empty() { "the leader".to_owned() } else { names(&awaited) };
            self.add(
                ("encryption_unfinished", Severity::Warning),
                format!("the old key is still accepted, because its rotation waits for {nodes}"),
                "see why with cronclave key status",
            );
        }
    }

    fn in_certificates(
        &mut self,
        known: &Known<'_>,
        is_automatic: bool,
        least: Duration,
        remedy: &str,
    ) {
        let now = known.right_time();
        let others = known.members.iter().filter(|it| it.id != known.status.id);
        let ends = others.filter_map(|it| Some((it.work.certificate?, &it.name)));
        let mut ends: Vec<_> = ends
            .filter(|(end, _)| end.is_automatic == is_automatic && end.at < now + least)
            .collect();
        ends.sort_by_key(|(end, _)| end.at);
        let [(first, name), later @ ..] = &ends[..] else { return };
        let verb = if first.at <= now { "has expired" } else { "expires" };
        let mut text = format!("the certificate of {name} {verb} on {}", first.at);
        if !later.is_empty() {
            let later: Vec<&NodeName> = later.iter().map(|it| it.1).collect();
            text = format!("{text}, followed by {}", names(&later));
        }
        let is_urgent = first.at < now + CERTIFICATE_URGENT;
        let severity = if is_urgent { Severity::Critical } else { Severity::Warning };
        self.add(("certificate_ends", severity), text, remedy);
    }
}
