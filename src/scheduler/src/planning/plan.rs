//! Plans: what a change of jobs and settings will do, before it is saved.
//!
//! | module | contents |
//! |---|---|
//! | [`owners`] | which owner an item gets, and what is pruned |
//! | [`edits`] | the edits in the order in which they can be saved, and the state after them |
//! | [`restore`], [`undo`] | the plans that bring back a backup, and that take changes back |
//! | `past_times` | the times of `@at` and `@after` that a restore brings back |
//! | [`warnings`] | what a plan loses or breaks besides its edits |
//! | `times` | the future runs of a job |
//! | [`runs`] | the runs that appear, vanish or move |
//! | [`placements`] | the jobs that get other nodes or another account |
//! | [`collisions`] | overlaps, limits, peaks, clock changes and holidays |
//!
//! A plan applies its edits to a copy of the state with the code that applies log entries, and
//! calculates scheduled times with the code of the leader.

pub mod collisions;
pub mod edits;
pub mod owners;
mod past_times;
pub mod placements;
pub mod restore;
pub mod runs;
mod times;
pub mod undo;
pub mod warnings;
