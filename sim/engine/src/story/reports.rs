//! Recognises events that several machines report: [`Reports`].

use std::collections::BTreeMap;

/// How often each machine has reported each event since its node started.
#[derive(Clone, Debug, Default)]
pub(super) struct Reports(BTreeMap<String, BTreeMap<usize, u32>>);

impl Reports {
    /// The node of a machine starts, and may report everything again.
    pub(super) fn on_start(&mut self, host: usize) {
        for counts in self.0.values_mut() {
            counts.remove(&host);
        }
    }

    /// Adds a report. Returns whether another machine has already reported the same.
    pub(super) fn is_repeated(&mut self, host: usize, text: &str) -> bool {
        let counts = self.0.entry(text.to_owned()).or_default();
        let own = counts.entry(host).or_default();
        *own += 1;
        let own = *own;
        counts.iter().any(|(other, count)| *other != host && *count >= own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_repeated_if_another_machine_was_first() {
        let mut reports = Reports::default();
        assert!(!reports.is_repeated(0, "job a has changed"));
        assert!(reports.is_repeated(1, "job a has changed"));
        assert!(!reports.is_repeated(0, "job a has changed"), "it has changed again");
        reports.on_start(0);
        assert!(reports.is_repeated(0, "job a has changed"));
        assert!(!reports.is_repeated(2, "job b has changed"));
    }
}
