//! Counts the rebalances of groups.

use std::collections::BTreeMap;

use coordinator::{Cause, GroupType};
use host::threads::Mutex;

/// The number of rebalances that the coordinators of this broker have started.
#[derive(Default)]
pub(crate) struct RebalanceCounts(Mutex<BTreeMap<(GroupType, Cause), u64>>);

impl RebalanceCounts {
    pub(crate) fn note(&self, group_type: GroupType, cause: Cause) {
        *self.0.lock().entry((group_type, cause)).or_default() += 1;
    }

    pub(crate) fn of(&self, group_type: GroupType, cause: Cause) -> u64 {
        self.0.lock().get(&(group_type, cause)).copied().unwrap_or(0)
    }
}
