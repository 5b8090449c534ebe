//! Scheduled times of a job that already ran or were deliberately skipped: [`Served`]. They must
//! not run again after the cluster's clock was set back.

use serde::{Deserialize, Serialize};

use crate::collections::boxed_default::BoxedDefault;
use crate::time::Wall;

/// The most earlier spans that [`Served`] keeps for one job. Beyond it the oldest two are joined,
/// and what was missed between them is not due again.
const SPANS_MAX: usize = 16;

/// Scheduled times of a job that already ran or were deliberately skipped.
///
/// The last span extends to the job's cursor, so nothing needs to be written as long as every
/// scheduled time runs. Late scheduled times are in no span before they have run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Served {
    /// Start of the last span: it holds all scheduled times after this one, up to the job's cursor.
    since: Wall,
    /// Earlier spans as `(start, end)`, without the start and with the end. They are sorted and do
    /// not touch.
    spans: BoxedDefault<Vec<(Wall, Wall)>>,
}

impl Served {
    /// Returns a value without any served scheduled times up to `at`.
    #[doc(hidden)]
    pub fn nothing(at: Wall) -> Self {
        Self { since: at, spans: BoxedDefault::default() }
    }

    /// Returns the end of the earlier span that contains `due`, if there is one. Neither `due` nor
    /// anything up to that end runs again.
    pub fn until(&self, due: Wall) -> Option<Wall> {
        let span = self.spans.iter().find(|(from, to)| *from < due && due <= *to);
        span.map(|(_, to)| *to)
    }

    /// Returns the start of the first earlier span that begins at or after `due`. Scheduled times
    /// up to there can be decided together; some later ones have already run.
    pub fn next_span(&self, due: Wall) -> Option<Wall> {
        self.spans.iter().map(|(from, _)| *from).find(|from| *from >= due)
    }

    /// Returns whether an earlier span lies between two times that are in no span themselves.
    pub(crate) fn has_between(&self, one: Wall, two: Wall) -> bool {
        self.spans.iter().any(|(from, to)| *from < two && *to > one)
    }

    /// Moves the cursor from `cursor` to `to`, forward or back. The scheduled times after `before`
    /// do not count as served, and none is due between the old cursor and `before`.
    #[doc(hidden)]
    pub fn pass_over(&mut self, cursor: Wall, before: Wall, to: Wall) {
        if self.since < cursor {
            self.add(self.since, before);
        }
        self.since = to;
    }

    /// Makes the scheduled times after `from`, up to and including `to`, due again.
    #[doc(hidden)]
    pub fn remove(&mut self, from: Wall, to: Wall) {
        let parts =
            |(start, end): &(Wall, Wall)| [(*start, from.min(*end)), (to.max(*start), *end)];
        let parts = self.spans.iter().flat_map(parts);
        self.spans = parts.filter(|(start, end)| start < end).collect::<Vec<_>>().into();
    }

    /// Marks the scheduled times after `from`, up to and including `to`, as served. They are joined
    /// with the earlier spans that they touch.
    #[doc(hidden)]
    pub fn add(&mut self, from: Wall, to: Wall) {
        if from < to {
            self.spans.edit(|spans| join(spans, (from, to)));
        }
    }
}

/// Adds a span to a sorted list, and joins it with those that it touches.
fn join(spans: &mut Vec<(Wall, Wall)>, mut new: (Wall, Wall)) {
    spans.retain(|span| {
        let touches = span.0 <= new.1 && new.0 <= span.1;
        if touches {
            new = (new.0.min(span.0), new.1.max(span.1));
        }
        !touches
    });
    let place = spans.partition_point(|span| *span < new);
    spans.insert(place, new);
    // Only older spans may be joined: later ones can lie ahead of the cursor, with scheduled times
    // between them that are still due.
    if place >= SPANS_MAX {
        let (from, _) = spans.remove(0);
        spans[0].0 = from;
    }
}
