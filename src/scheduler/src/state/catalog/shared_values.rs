//! Lets jobs with equal tags, labels, executor settings or options share their memory:
//! [`SharedValues`].

use std::collections::VecDeque;
use std::sync::Arc;

use imbl::OrdSet;

use crate::collections::string_map::StringMap;
use crate::model::job::JobSpec;
use crate::model::options::Rules;

/// The number of maps at which all are forgotten. One that is still in use then takes its memory
/// once more.
const MAPS_MAX: usize = 4_096;

/// Longer maps are not remembered, because they may outlive their jobs here.
const MAP_LEN_MAX: usize = 1_024;

/// The number of different options that are remembered.
const RULES_MAX: usize = 16;

/// Values of recently saved jobs. They have no effect on anything but memory, so they are in no
/// snapshot, and any two of this type are equal.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedValues {
    maps: OrdSet<StringMap>,
    rules: Arc<VecDeque<Arc<Rules>>>,
}

impl PartialEq for SharedValues {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl SharedValues {
    /// Replaces the values of a job by equal ones that other jobs have.
    pub(crate) fn share(&mut self, spec: &mut JobSpec) {
        for map in [&mut spec.tags, &mut spec.metadata, &mut spec.executor_config] {
            self.share_map(map);
        }
        if let Some(rules) = &mut spec.rules {
            self.share_rules(rules);
        }
    }

    fn share_map(&mut self, map: &mut StringMap) {
        if map.is_empty() || map.size() > MAP_LEN_MAX {
            return;
        }
        if let Some(known) = self.maps.get(map) {
            return map.clone_from(known);
        }
        if self.maps.len() >= MAPS_MAX {
            self.maps.clear();
        }
        self.maps.insert(map.clone());
    }

    fn share_rules(&mut self, rules: &mut Arc<Rules>) {
        if let Some(known) = self.rules.iter().find(|known| *known == rules) {
            return rules.clone_from(known);
        }
        let all = Arc::make_mut(&mut self.rules);
        all.truncate(RULES_MAX - 1);
        all.push_front(Arc::clone(rules));
    }
}
