//! Jobs and settings as they were, from the audit log: [`Past`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::codec::encode;
use cronclave_core::history::audit_entry::{Act, Deed};
use cronclave_core::history::store::{DEEDS_LEN_MAX, DEEDS_MAX, DEEDS_PAGE_MAX};
use cronclave_core::id::{ExecutionId, LogIndex};
use cronclave_core::jobs::definitions::{Item, Key};
use cronclave_core::state::State;
use cronclave_core::time::Wall;
use cronclave_core::values;
use schemars::JsonSchema;
use serde::Deserialize;

use super::entries::wrong;
use super::permissions::reads;
use crate::Asked;
use crate::error::ApiError;
use crate::query::invalid;

/// The changes to undo.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Undo {
    /// The newest change of jobs or settings.
    Last,
    /// The change with this id, as an apply returns it or the audit log shows it, or `last`.
    Change(String),
    /// All changes after this time, such as `2 days ago`.
    At(String),
}

/// The jobs and settings that some changes have affected, as far as the caller may read them.
#[derive(Debug, Default)]
pub(super) struct Past {
    /// The time after which all changes count, unless only one change does.
    pub(super) at: Option<Wall>,
    /// Each item as it was before these changes, with the newest entry about it.
    pub(super) items: BTreeMap<Key, (Item, Arc<Deed>)>,
    /// For a single change: the items as it has left them, if they were changed again later.
    pub(super) later: BTreeMap<Key, (Item, Arc<Deed>)>,
    /// Number of changes of settings whose earlier values the audit log lacks.
    unknown: usize,
}

impl Past {
    /// Reads the audit log backwards from `state`.
    pub(super) async fn read(asked: &Asked, state: &State, undo: &Undo) -> Result<Self, ApiError> {
        let (mut past, mut change) = (Self::default(), None);
        match undo {
            Undo::At(text) => past.at = Some(time(text, asked.begun, state)?),
            Undo::Change(id) if id != "last" => {
                let index = id.trim().split('-').next().and_then(|index| index.parse().ok());
                let wrong = || invalid("change", id, "an id from the audit log, such as 42");
                change = Some(LogIndex(index.ok_or_else(wrong)?));
            }
            Undo::Change(_) | Undo::Last => {}
        }
        let mut before = state.applied().map(|claim| ExecutionId { claim, slot: u32::MAX });
        let (mut count, mut len, mut oldest) = (0, 0, Wall::EPOCH);
        'pages: loop {
            let page = asked.deeds(None, before, DEEDS_PAGE_MAX).await?;
            if page.is_empty() {
                // The log deletes its oldest entries only near its limits.
                if count < DEEDS_MAX / 20 * 19 && len < DEEDS_LEN_MAX / 20 * 19 {
                    break;
                }
                let text = format!("the audit log reaches back only to {oldest}");
                return Err(ApiError::Conflict(text));
            }
            for deed in page {
                if Some(deed.id.claim) < change || Some(deed.at) <= past.at {
                    break 'pages;
                }
                (before, oldest) = (Some(deed.id), deed.at);
                (count, len) = (count + 1, len + encode(&*deed).len() as u64);
                let item = deed.item_before();
                let is_unknown = item.is_none() && changes_setting(&deed);
                let item = item.filter(|item| reads(&asked.caller.role, state, item));
                let differs = |item: &Item| *item != state.item(&item.definition);
                if past.at.is_none() && (is_unknown || item.as_ref().is_some_and(differs)) {
                    change.get_or_insert(deed.id.claim);
                }
                let is_meant = past.at.is_some() || change == Some(deed.id.claim);
                past.unknown += usize::from(is_meant && is_unknown);
                let Some(item) = item else { continue };
                let items = if is_meant { &mut past.items } else { &mut past.later };
                let newest = items.remove(&item.key()).map_or(deed, |(_, newest)| newest);
                items.insert(item.key(), (item, newest));
            }
        }
        if past.at.is_none() && past.items.is_empty() {
            let text = "the audit log has no such change of a job or a setting".to_owned();
            return Err(ApiError::Conflict(past.gap().unwrap_or(text)));
        }
        Ok(past)
    }

    /// Returns a warning if earlier values are missing.
    pub(super) fn gap(&self) -> Option<String> {
        let count = Some(self.unknown).filter(|count| *count > 0)?;
        Some(format!(
            "{count} changes of settings were made before version 0.4, which is the first to keep \
             their earlier values"
        ))
    }
}

fn time(text: &str, now: Wall, state: &State) -> Result<Wall, ApiError> {
    let at = values::time_from_in(text, now, &state.default_zone())
        .map_err(|error| wrong(format!("at {text:?} is not valid: {error}")))?;
    if at > now { Err(invalid("at", text, "a time in the past, such as 2h ago")) } else { Ok(at) }
}

fn changes_setting(deed: &Deed) -> bool {
    match deed.act {
        Act::Timezone
        | Act::Limit
        | Act::Pause
        | Act::Resume
        | Act::Calendar
        | Act::Misfire
        | Act::Notify => true,
        Act::Access => deed.note.starts_with("role "),
        Act::Create
        | Act::Change
        | Act::Delete
        | Act::Run
        | Act::Cancel
        | Act::Forget
        | Act::Secret
        | Act::TimezoneRules => false,
    }
}
