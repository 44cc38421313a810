//! Reads the state at the end of a partition's tier or backup.

use std::collections::BTreeMap;

use ::tier::objects_from;
use ::tier::start::was_aborted;
use protocol::messages::TierEpoch;
use storage::ProducerEntry;
use storage::files::producer_snapshot;

use crate::node::Node;
use crate::partitions::CommittedTier;
use crate::partitions::tier::{Tier, TierError};

/// A producer id and the first offset of its transaction.
pub(super) type Transaction = (i64, i64);

/// What a log needs to continue the tier.
#[derive(Default)]
pub(super) struct TierEnd {
    pub(super) producers: Vec<ProducerEntry>,
    pub(super) epochs: Vec<TierEpoch>,
    /// Whether each transaction was committed.
    pub(super) commits: BTreeMap<Transaction, bool>,
}

/// Reads past the cache, and only one byte.
pub(super) async fn find_manifest(
    node: &Node,
    CommittedTier { folder, pointer }: &CommittedTier,
) -> Result<(), store::StoreError> {
    node.tier_store()?.get_range(&folder.key(&pointer.manifest), 0..1).await.map(drop)
}

impl Tier {
    /// Reads the state at the end of a tier that has records, with the outcomes of the `open` transactions.
    pub(super) async fn load_end(
        &self,
        node: &Node,
        CommittedTier { folder, pointer }: &CommittedTier,
        open: Vec<Transaction>,
    ) -> Result<TierEnd, TierError> {
        let manifest = self.manifest(node, folder, &pointer.manifest).await?;
        let unfit = |reason| TierError::NoProducers { key: folder.key(&pointer.manifest), reason };
        let last = manifest.objects.last().filter(|last| last.end_offset == pointer.end);
        let last = last.ok_or_else(|| unfit(format!("no object ends at offset {}", pointer.end)))?;

        let last_index = self.index(node, folder, last).await?;
        let producers = match &last_index.producers[..] {
            [] => Vec::new(),
            snapshot => producer_snapshot::decode(snapshot).map_err(|error| unfit(error.to_string()))?,
        };

        let mut commits = BTreeMap::new();
        for (producer_id, first_offset) in open {
            // The last object can lack records of the transaction, and retention can have deleted its first ones.
            let first = objects_from(&manifest, first_offset.max(pointer.start)).first().unwrap_or(last);
            let indexes = [&self.index(node, folder, first).await?, &last_index];
            let is_aborted = indexes.iter().any(|index| was_aborted(index, producer_id, first_offset));
            commits.insert((producer_id, first_offset), !is_aborted);
        }

        Ok(TierEnd { producers, epochs: manifest.epochs.clone(), commits })
    }
}
