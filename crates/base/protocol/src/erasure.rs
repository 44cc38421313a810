//! The special values and the limits of the messages in `schemas/erasure.txt`.

use crate::messages::{
    ConfirmErasureRequest, EraseRecordsRequest, ErasureEntry, ErasurePlace, ErasureRecord, MetadataRecord,
    RestoreTierRequest,
};
use crate::records::UNSEEN;

impl ErasureEntry {
    /// Returns the number of records in a receipt and in the audit trail. [`UNSEEN`] entries do not count.
    pub fn record_count(entries: &[ErasureEntry]) -> usize {
        entries.iter().filter(|entry| entry.timestamp != UNSEEN).count()
    }
}

impl EraseRecordsRequest {
    /// The limit for `entries`.
    pub const ENTRIES_MAX: usize = 10_000;
    /// The limit for `reason`.
    pub const REASON_BYTES_MAX: usize = 1000;
}

impl ConfirmErasureRequest {
    /// The controller accepts this many `erasure_ids` with any texts.
    pub const ERASURES_AT_ONCE: usize = 100;

    /// Returns the request that registers a copy from one topic to another. A client has the `node_id` -1.
    pub fn of_copy(node_id: i32, source: &str, target: &str) -> ConfirmErasureRequest {
        ConfirmErasureRequest { node_id, copy_source: source.into(), copy_target: target.into(), ..Default::default() }
    }

    /// Returns the request that ends an erasure's wait for a view. Unless `is_covered`, the receipt lists the view as
    /// not covered.
    pub fn of_view(erasure_id: crate::Uuid, view: &str, is_covered: bool) -> ConfirmErasureRequest {
        ConfirmErasureRequest {
            erasure_ids: vec![erasure_id],
            node_id: ErasurePlace::VIEWS,
            location: view.to_owned(),
            skips_table: !is_covered,
            ..Default::default()
        }
    }

    /// Whether the request registers a copy, and does nothing else.
    pub fn is_copy(&self) -> bool {
        !self.copy_target.is_empty() && *self == Self::of_copy(self.node_id, &self.copy_source, &self.copy_target)
    }
}

impl ErasurePlace {
    /// The `node_id` of the lake's table.
    pub const TABLE: i32 = -1;
    /// The `node_id` of the tier. The leaders confirm its `pending_partitions`, and then one broker confirms the place.
    pub const TIER: i32 = -2;
    /// The `node_id` of the topics that were restored from kept copies which the erasure's selection has not seen.
    pub const RESTORED: i32 = -3;
    /// The `node_id` of the copies in stores that the erasure neither changes nor awaits.
    pub const OTHER_COPIES: i32 = -4;
    /// The `node_id` of the dependent `views`, which have the states of a place. A confirmation has a view's name as
    /// its `location`, and `skips_table` if the view keeps what it has derived from the records.
    pub const VIEWS: i32 = -5;

    /// The `state` of a place that can still have the records.
    pub const PENDING: i8 = 0;
    /// The `state` of a place that has confirmed the erasure.
    pub const ERASED: i8 = 1;
    /// The `state` of an unregistered broker or a skipped table.
    /// It can still have the records, but the erasure does not wait for it.
    pub const NOT_CHECKED: i8 = 2;

    /// Whether the erasure waits for this place.
    pub fn is_pending(&self) -> bool {
        self.state == ErasurePlace::PENDING
    }

    /// Whether this view must still confirm the erasure. A view on a view confirms the erasure in its own input.
    pub fn awaits_view(&self, name: &str) -> bool {
        self.views.iter().any(|view| view.name == name && view.is_direct && view.state == ErasurePlace::PENDING)
    }

    /// Returns how `confirmed_locations` names a lake's `--location`. A hash is short, and shows no path.
    pub fn location_hash(location: &str) -> crate::Uuid {
        crate::records::key_hash(crate::Uuid::ZERO, location.as_bytes())
    }

    /// Whether a lake with this `--location` has confirmed.
    pub fn is_confirmed_at(&self, location: &str) -> bool {
        self.confirmed_locations.contains(&ErasurePlace::location_hash(location))
    }
}

impl RestoreTierRequest {
    /// Decodes the field `erasure`, which is empty or has the value of a metadata record.
    pub fn erasure(&self) -> Option<ErasureRecord> {
        match crate::metadata_record::decode(&self.erasure) {
            Ok(MetadataRecord::Erasure(record)) => Some(record),
            _ => None,
        }
    }
}
