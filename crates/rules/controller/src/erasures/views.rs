//! The place of an erasure in the views that depend on its topic.
//!
//! Only a view that reads the topic confirms. Before that, its runner erases the view's old rows, and waits for that
//! erasure. So each confirmation also stands for the views on that view.

use metadata::Image;
use protocol::ApiError;
use protocol::messages::{ConfirmErasureRequest, ErasurePlace, ErasureView, MetadataRecord};

use super::{change, cut, invalid};
use crate::views::{dependent_views, downstream};

/// Returns the place for the views that exist now, unless it equals `known`.
///
/// A new view counts too, because a broker with late metadata can still send it the records.
pub(super) fn changed_place(
    image: &Image,
    topic: &str,
    known: Option<&ErasurePlace>,
    now_ms: i64,
) -> Option<ErasurePlace> {
    let mut views = known.map(|place| place.views.clone()).unwrap_or_default();
    let existing = dependent_views(image, topic);
    for view in &mut views {
        // A deleted view can have left a table or a kept copy.
        if is_awaited(view) && !existing.iter().any(|it| it.name == view.name && it.is_direct) {
            view.state = ErasurePlace::NOT_CHECKED;
        }
    }
    for view in existing {
        if !views.iter().any(|it| it.name == view.name) {
            views.push(view);
        }
    }

    let is_same = known
        .map_or(views.is_empty(), |place| place.views == views && place.is_pending() == views.iter().any(is_awaited));
    if is_same { None } else { Some(place_of(image, views, now_ms)) }
}

/// Decides the confirmation or the skip of a view.
pub(super) fn confirmation(
    image: &Image,
    request: &ConfirmErasureRequest,
    now_ms: i64,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let [id] = request.erasure_ids[..] else { return invalid("A view confirms one erasure at a time.") };
    let Some(erasure) = image.erasures.get(id) else { return Ok(Vec::new()) };

    let mut views = erasure.places.get(&ErasurePlace::VIEWS).map(|place| place.views.clone()).unwrap_or_default();
    let Some(view) = views.iter_mut().find(|view| view.name == request.location && view.is_direct) else {
        return invalid(format!("No view {} reads the topic of erasure {id}.", cut(&request.location)));
    };
    if !is_awaited(view) {
        return Ok(Vec::new());
    }

    view.state = if request.skips_table { ErasurePlace::NOT_CHECKED } else { ErasurePlace::ERASED };
    Ok(vec![change(&erasure.request, vec![place_of(image, views, now_ms)], None)])
}

fn is_awaited(view: &ErasureView) -> bool {
    view.is_direct && view.state == ErasurePlace::PENDING
}

/// After the last confirmation, the views on views get their states from their inputs, also those that have
/// confirmed because they read the topic too.
fn place_of(image: &Image, mut views: Vec<ErasureView>, now_ms: i64) -> ErasurePlace {
    let pending = ErasurePlace { node_id: ErasurePlace::VIEWS, state: ErasurePlace::PENDING, ..Default::default() };
    if views.iter().any(is_awaited) {
        return ErasurePlace { views, ..pending };
    }

    let is_uncovered = |view: &ErasureView| match view.state {
        ErasurePlace::PENDING => !image.configs.is_view(&view.name),
        state => state == ErasurePlace::NOT_CHECKED,
    };
    let uncovered = views.iter().filter(|view| is_uncovered(view));
    let behind_uncovered = Vec::from_iter(uncovered.flat_map(|view| downstream(image, &view.name)));
    for view in &mut views {
        let is_covered = !is_uncovered(view) && !behind_uncovered.contains(&view.name);
        view.state = if is_covered { ErasurePlace::ERASED } else { ErasurePlace::NOT_CHECKED };
    }

    let is_erased = views.iter().all(|view| view.state == ErasurePlace::ERASED);
    let state = if is_erased { ErasurePlace::ERASED } else { ErasurePlace::NOT_CHECKED };
    ErasurePlace { views, state, time_ms: now_ms, ..pending }
}
