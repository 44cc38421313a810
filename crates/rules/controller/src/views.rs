//! The topics with `yeoul.view.query`, their feature, and the topics on which they depend. `config` checks their other
//! settings.
//!
//! A view counts for an input only after it has [registered as its copy](crate::register_copy), which needs Read there.
//! So its settings alone hold nothing back, and the registration ends with its topic.

use std::collections::BTreeSet;

use config::keys::topic::{YEOUL_VIEW_INPUTS, YEOUL_VIEW_QUERY};
use config::{Overrides, is_view};
use metadata::{Image, ResourceType, VIEW_VERSION};
use protocol::messages::{ErasurePlace, ErasureView, FeatureLevelRecord, MetadataRecord};
use protocol::{ApiError, ErrorCode};

use crate::update_features::obstacle_to_raising;
use crate::{Context, copies};

/// The limit for the views that read one topic, because each of its erasures lists them.
const READERS_MAX: usize = 100;

/// Checks a topic that a creation or a restore adds.
pub(crate) fn check_new(context: &Context<'_>, settings: &Overrides, partition_count: usize) -> Result<(), ApiError> {
    if !is_view(settings) {
        return Ok(());
    }
    // With more partitions, tombstones could not expire.
    if partition_count != 1 {
        return Err(ApiError::new(ErrorCode::InvalidConfig, "A view needs exactly one partition."));
    }
    if context.image.features.level(VIEW_VERSION) > 0 {
        return Ok(());
    }

    // Such a node would answer from old rows, and complete an erasure without the views.
    let obstacle = obstacle_to_raising(context.image, context.config, VIEW_VERSION, "serve views");
    obstacle.map_or(Ok(()), |message| Err(ApiError::new(ErrorCode::InvalidConfig, message)))
}

/// Raises the feature before the records of the first view. Call [`check_new`] first.
pub(crate) fn with_feature(image: &Image, mut records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    let adds_view = |record: &MetadataRecord| {
        matches!(record, MetadataRecord::Config(it)
            if it.name == YEOUL_VIEW_QUERY.name && it.value.as_ref().is_some_and(|query| !query.trim().is_empty()))
    };
    if image.features.level(VIEW_VERSION) == 0 && records.iter().any(adds_view) {
        records.insert(0, FeatureLevelRecord { name: VIEW_VERSION.to_owned(), feature_level: 1 }.into());
    }
    records
}

/// Returns why the feature must stay.
pub(crate) fn obstacle_to_lowering(image: &Image) -> Option<String> {
    let name = &image.configs.of_type(ResourceType::TOPIC).find(|it| image.configs.is_view(&it.name))?.name;
    Some(format!("Topic {name} is a view. Delete it with `yeoul views delete {name} --bootstrap-server BROKER`."))
}

/// Checks a change of a topic's own settings.
pub(crate) fn check_change(before: &Overrides, after: &Overrides) -> Result<(), ApiError> {
    let message = match (is_view(before), is_view(after)) {
        (false, true) => "Only a new topic can get yeoul.view.query. `yeoul views run` creates it.",
        // Its rows would age without a sign.
        (true, false) => "A view keeps its yeoul.view.query. To end the view, run `yeoul views delete`.",
        _ => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// Rejects new partitions for a view.
pub(crate) fn check_growth(image: &Image, topic: &str) -> Result<(), ApiError> {
    if !image.configs.is_view(topic) {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::InvalidPartitions, format!("Topic {topic} is a view, so it keeps its one partition.")))
}

/// Says why a further view cannot register with an input.
pub(crate) fn lack_of_room(image: &Image, input: &str, view: &str) -> Option<String> {
    let is_new = image.configs.is_view(view) && !copies::is_direct(image, input, view);
    (is_new && readers(image, input).count() >= READERS_MAX)
        .then(|| format!("Topic {input} has {READERS_MAX} views, which is the limit. Delete one."))
}

/// Returns the views that have registered with an input. A view whose query has changed can still have its records.
fn readers(image: &Image, input: &str) -> impl Iterator<Item = String> {
    copies::targets(image, input).filter(move |it| image.configs.is_view(it) && copies::is_direct(image, input, it))
}

/// Returns the views that count each record of a topic.
pub fn totals_of(image: &Image, input: &str) -> Vec<String> {
    let inputs = |view: &str| image.configs.of_topic(view).get(YEOUL_VIEW_INPUTS).unwrap_or_default();
    readers(image, input)
        .filter(|view| image.configs.has_totals(view) && inputs(view).iter().any(|it| it == input))
        .collect()
}

/// Returns the views that read a topic, the views on these, and so on.
pub(crate) fn downstream(image: &Image, topic: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut inputs = vec![topic.to_owned()];
    while let Some(input) = inputs.pop() {
        for view in readers(image, &input) {
            if view != topic && found.insert(view.clone()) {
                inputs.push(view);
            }
        }
    }
    found
}

/// Returns the views that can have data of a topic, each with its state in a new erasure.
/// No erasure reaches a view behind a deleted view, or behind a copy.
pub fn dependent_views(image: &Image, topic: &str) -> Vec<ErasureView> {
    let reached = downstream(image, topic);
    let mut names = reached.clone();
    names.extend(copies::targets(image, topic).filter(|name| image.configs.is_view(name)));

    let described = |name: String| ErasureView {
        state: if reached.contains(&name) { ErasurePlace::PENDING } else { ErasurePlace::NOT_CHECKED },
        is_direct: copies::is_direct(image, topic, &name),
        has_totals: image.configs.has_totals(&name),
        name,
    };
    names.into_iter().map(described).collect()
}
