//! Decides what runs again for one scheduled time: [`Work`].
//!
//! Each command selects its times, and says with [`Terms`] what its user insists on:
//!
//! | command | selects |
//! |---|---|
//! | `rerun --since` | the bad times in a report: [`reruns`](crate::planning::reruns) |
//! | `job backfill` | the times of a schedule: [`backfills`](crate::planning::backfills) |
//! | `job run --for`, `rerun ID` | one time, or one run: [`Past`] |
//! | a step that has called a job | the called run, when the step begins again |
//!
//! Every plan then passes one `check`, which compares what would start with the records.
//!
//! **Invariants**
//! - Nothing runs that has succeeded or is marked as done, unless the terms ask for it or allow it,
//!   or the job says that its effect is gone.
//! - Nothing runs that may have had its effect, unless the terms include lost work.

mod check;
mod children_in_doubt;
mod cleared_children;
mod followed;
mod former_days;
mod hidden_children;
mod joins;
mod left_behind;
mod losses;
mod other_defaults;
mod past;
mod recorded_times;
mod rivals;
mod terms;
mod uncovered;
mod work;

pub use self::check::Repetition;
#[doc(hidden)]
pub use self::cleared_children::ClearedChildren;
#[doc(hidden)]
pub use self::hidden_children::HiddenChildren;
pub(crate) use self::losses::lost_rerun_of_call;
pub use self::past::Past;
pub(crate) use self::recorded_times::FormerTimes;
pub use self::terms::Terms;
pub use self::work::Work;
