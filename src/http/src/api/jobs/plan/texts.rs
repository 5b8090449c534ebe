//! The YAML texts in a plan: which of them are new, and what that changes of the comments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_formats::job_source;
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::definitions::{Edit, Item};
use cronclave_jobs::model::job::JobSpec;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::planning::plan::edits::Plan;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::level::Level;

use super::report::{ChangeView, Remark, Report};
use crate::api::cluster::audit::written;
use crate::api::jobs::job_sources::{CommentChanges, Sources, add_to_plan, shown};

/// The texts of a change.
pub(super) struct Texts {
    /// The texts that the client has sent.
    pub(super) sent: Sources,
    /// The texts that an undo brings back.
    pub(super) earlier: Sources,
    /// The texts that these jobs have now.
    pub(super) stored: Sources,
}

impl Texts {
    /// Adds the texts to a plan, and the changes of comments to its report. `whole` is the state
    /// that the plan is based on.
    pub(super) fn add(
        self,
        (plan, report): (&mut Plan, &mut Report),
        whole: &State,
        (reader, writer): (&Role, &Role),
    ) {
        let Self { mut sent, mut earlier, stored } = self;
        let is_revised = whole.level() >= Level::REVISED_SOURCES;
        sent.retain(|name, text| {
            let job = plan.after.job(name).filter(|job| reader.covers(&job.spec));
            let Some(job) = job else { return false };
            let is_right =
                stored.get(name) == Some(text) || job_source::means(text, &written(&job.spec));
            if !is_right && report.errors.is_empty() {
                let text = "its YAML text defines another job, and is not stored".to_owned();
                report.warnings.push(Remark::of_job(name, "warning", text));
            }
            is_right
        });
        let undone = BTreeSet::from_iter(earlier.keys().cloned());
        sent.append(&mut earlier);
        let listed = report.changes.iter().enumerate().filter_map(|(at, it)| Some((it.job()?, at)));
        let listed: BTreeMap<JobName, usize> = listed.collect();
        for (name, text) in &sent {
            // A job without a text has no comments to lose, so its first text is only layout.
            let (Some(old), Some(job)) = (stored.get(name), whole.job(name)) else { continue };
            // An undo lists a change of layout too, because it may be all that it takes back.
            let is_layout = undone.contains(name) && old != text && !listed.contains_key(name);
            let comments = changed_comments(old, text, &job.spec);
            let Some(comments) = comments.or(is_layout.then(CommentChanges::default)) else {
                continue;
            };
            let may_write = writer.rank_for(&job.spec) >= Some(Rank::Editor);
            match (listed.get(name), may_write) {
                (Some(at), true) => report.changes[*at].comments = Some(comments),
                // An operator can disable a job by its file, and the comments stay.
                (Some(_), false) => {}
                (None, true) => {
                    let item = Item::from(Arc::clone(&job.spec));
                    let mut change = ChangeView::new(whole, &Edit::new(item.clone(), item), None);
                    change.comments = Some(comments);
                    report.changes.push(change);
                    report.unchanged = report.unchanged.saturating_sub(1);
                }
                (None, false) => {
                    let text = format!(
                        "a change of its comments needs the role editor, but the caller is {writer}"
                    );
                    report.errors.push(Remark::of_job(name, "forbidden", text));
                }
            }
        }
        if !is_revised {
            sent.retain(|name, text| {
                listed.contains_key(name) || stored.get(name).map_or("", |it| it) != &**text
            });
        }
        report.new_sources = add_to_plan(plan, sent, whole, writer);
        report.sum_up();
    }
}

/// Compares the comments of a new text with those of the stored one, as it is shown for its job.
fn changed_comments(stored: &str, new: &str, spec: &JobSpec) -> Option<CommentChanges> {
    if stored == new { None } else { CommentChanges::between(&shown(stored, spec), new) }
}
