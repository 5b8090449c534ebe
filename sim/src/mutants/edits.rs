//! Insertions into a text that nest: [`apply`].

use std::cmp::Reverse;
use std::ops::Range;

use super::places::Place;

/// On which side of a range a text is put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// At its beginning.
    Before,
    /// In its place.
    Instead,
    /// At its end.
    After,
}

/// One insertion or replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// What it belongs to, in bytes of the source.
    pub at: Range<usize>,
    /// Where it goes.
    pub side: Side,
    /// What is put there.
    pub text: String,
}

impl Edit {
    /// A text at the beginning of a range.
    pub fn before(at: &Range<usize>, text: String) -> Self {
        Self { at: at.clone(), side: Side::Before, text }
    }

    /// A text at the end of a range.
    pub fn after(at: &Range<usize>, text: String) -> Self {
        Self { at: at.clone(), side: Side::After, text }
    }
}

/// A source with faults in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Planted {
    /// The new text.
    pub text: String,
    /// From where to where each fault reaches in it, by the number of its switch.
    pub ranges: Vec<(u32, Range<usize>)>,
}

/// Writes faults into a source. They come in the order in which they were found: what stands around
/// another comes before it, so its insertions go around those of the other.
pub fn apply<'a>(source: &str, places: impl IntoIterator<Item = &'a Place>) -> Planted {
    let mut edits = Vec::new();
    for place in places {
        edits.extend(place.edits.iter().map(|edit| (place.id, edit)));
    }
    // What ends at an offset comes before what begins there, and the innermost end comes first.
    edits.sort_by_key(|(id, edit)| match edit.side {
        Side::After => (edit.at.end, 0, Reverse(*id), 0),
        Side::Before | Side::Instead => (edit.at.start, 1, Reverse(u32::MAX), *id),
    });
    let mut planted = Planted::default();
    let mut from = 0;
    for (id, edit) in edits {
        let (until, next) = match edit.side {
            Side::Before => (edit.at.start, edit.at.start),
            Side::Instead => (edit.at.start, edit.at.end),
            Side::After => (edit.at.end, edit.at.end),
        };
        planted.text.push_str(&source[from..until]);
        from = next;
        let start = planted.text.len();
        planted.text.push_str(&edit.text);
        let end = planted.text.len();
        match planted.ranges.iter_mut().find(|(known, _)| *known == id) {
            Some((_, range)) => range.end = end,
            None => planted.ranges.push((id, start..end)),
        }
    }
    planted.text.push_str(&source[from..]);
    planted
}
