//! The erasures that the logs of a directory obey. `docs/internals/decisions/erasure.md` has the reasons.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Uuid;

use crate::context::ErasedTopic;
use crate::log::Log;
use crate::log_dir::LogDir;

impl LogDir {
    /// Replaces the erased records, by topic id. They apply to all later reads and copies, also in logs that do not
    /// exist yet.
    pub fn set_erased(&self, topics: BTreeMap<Uuid, Arc<ErasedTopic>>) {
        self.context.erased.store(Arc::new(topics));
    }

    /// Returns all logs that can have erased records: also the incomplete copies from other log directories.
    pub(crate) fn logs_and_futures(&self) -> Vec<Arc<Log>> {
        self.context.all_logs()
    }
}
