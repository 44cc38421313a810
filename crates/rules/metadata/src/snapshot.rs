//! Conversion of an image to records.

use protocol::messages::{MetadataRecord, ProducerIdsRecord};

use crate::{Image, ProducerIds};

impl Image {
    /// Returns the records that create this image from an empty one. The order is that of Kafka's snapshots: features,
    /// brokers and controllers, topics with their partitions, settings, quotas, producer ids, then everything else.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        self.records().collect()
    }

    /// Like [`to_records`](Image::to_records), but the records of the partitions are never in memory together.
    pub fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let mut first = Vec::new();
        self.features.write(&mut first);
        self.cluster.write(&mut first);

        let mut last = Vec::new();
        self.configs.write(&mut last);
        self.quotas.write(&mut last);
        if self.producer_ids != ProducerIds::default() {
            let ProducerIds { broker_id, broker_epoch, next_producer_id } = self.producer_ids;
            last.push(ProducerIdsRecord { broker_id, broker_epoch, next_producer_id }.into());
        }
        self.security.write(&mut last);

        first
            .into_iter()
            .chain(self.topics.records())
            .chain(last)
            .chain(self.tiers.records())
            .chain(self.erasures.records())
    }
}
