//! The erasures that the logs of a directory obey, and the removal of their bytes. `docs/decisions/erasure.md` has the reasons.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Uuid;
use protocol::records::ErasedRecords;

use crate::context::ErasedTopic;
use crate::log::ErasureError;
use crate::log_dir::LogDir;

impl LogDir {
    /// Replaces the erased records, by topic id. They apply to all later reads and copies, also in logs that do not exist yet.
    pub fn set_erased(&self, topics: BTreeMap<Uuid, Arc<ErasedTopic>>) {
        self.context.erased.store(Arc::new(topics));
    }

    /// Removes records that are [set](LogDir::set_erased) from the folders of a topic's logs and future logs. Rewrites only the segments
    /// that have one. Returns the partitions that can still have some. Blocks on disk I/O.
    pub fn erase_in_logs(
        &self,
        topic: &str,
        topic_id: Uuid,
        erased: &BTreeMap<i32, ErasedRecords>,
    ) -> BTreeMap<i32, ErasureError> {
        let mut obstacles = BTreeMap::new();
        for log in self.context.all_logs() {
            let id = log.id();
            if (id.topic_id == topic_id || (id.topic_id.is_zero() && *id.topic == *topic))
                && let Some(records) = erased.get(&id.partition)
            {
                obstacles.extend(log.erase(self, records).err().map(|error| (id.partition, error)));
            }
        }
        obstacles
    }
}
