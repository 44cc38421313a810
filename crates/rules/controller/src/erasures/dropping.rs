//! Drops the erasures of one topic before they expire.

use metadata::{Erasure, Image};
use protocol::messages::{
    ConfirmErasureRequest, ConfirmErasureResponse, ErasurePlace, MetadataRecord, RemoveErasureRecord,
};

use super::{location_record, registrations, unchecked_replica};
use crate::Decision;

/// Decides a ConfirmErasure with `dropped_topic`, which includes deleted topics of that name.
///
/// Of the dropped erasures, `unconfirmed_count` wait for the table.
/// `kept_count` erasures stay, because they still hide records.
pub fn drop_erasures(image: &Image, request: &ConfirmErasureRequest) -> Decision<ConfirmErasureResponse> {
    let topic = &request.dropped_topic;
    let of_topic = image.erasures.iter().filter(|erasure| erasure.request.topic_name == *topic);
    let (kept, dropped): (Vec<_>, Vec<_>) = of_topic.partition(|erasure| hides_records(image, erasure));
    let tables = registrations(image, topic);

    let reply = ConfirmErasureResponse {
        dropped_count: dropped.len() as i32,
        unconfirmed_count: dropped.iter().filter(|erasure| erasure.awaits(ErasurePlace::TABLE)).count() as i32,
        kept_count: kept.len() as i32,
        tables: tables.iter().map(|(location, principal)| format!("`{location}`, registered by {principal}")).collect(),
        ..Default::default()
    };
    if request.previews_drop {
        return Decision::unchanged(reply);
    }

    let removals = dropped.iter().map(|erasure| RemoveErasureRecord { erasure_id: erasure.request.erasure_id });
    let mut records = Vec::from_iter(removals.map(MetadataRecord::from));
    // A watch may not have seen these erasures yet. The new epoch resets it instead.
    if let Some(watched) = image.topics.by_name(topic)
        && dropped.iter().any(|erasure| erasure.request.topic_id == watched.id)
    {
        records.extend(watched.partition(0).and_then(|known| super::end_epoch(watched, 0, known.leader_epoch)));
    }
    if request.forgets_tables {
        records.extend(tables.iter().map(|(location, _)| location_record(topic, location, None)));
    }
    Decision { records, reply }
}

/// Whether a node or the tier could serve the records again without the erasure.
fn hides_records(image: &Image, erasure: &Erasure) -> bool {
    let is_derived = |place: &ErasurePlace| [ErasurePlace::TABLE, ErasurePlace::VIEWS].contains(&place.node_id);
    erasure.places.values().any(|place| place.is_pending() && !is_derived(place))
        || crate::kept::needs(image, erasure)
        || unchecked_replica(image, erasure).is_some()
}
