//! Rules for topic names.

use std::collections::BTreeSet;

use metadata::{IGNORES_CASE, Image, Topics};
use protocol::messages::MetadataRecord;
use protocol::{ApiError, ErrorCode};

use crate::coordinator_topics;

pub(crate) const NAME_LEN_MAX: usize = 249;

/// Checks a topic name.
///
/// # Errors
/// INVALID_TOPIC_EXCEPTION with Kafka's message, if the name is empty, `.`, `..` or too long, or has other characters
/// than ASCII letters, digits, `.`, `_` and `-`.
pub fn validate_topic_name(name: &str) -> Result<(), ApiError> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let fault = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." | ".." => format!("'{name}' is not allowed"),
        // Java counts UTF-16 units.
        _ if name.encode_utf16().count() > NAME_LEN_MAX => {
            format!("the length of '{name}' is longer than the max allowed length {NAME_LEN_MAX}")
        }
        _ if !name.chars().all(legal) => {
            format!("'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")
        }
        _ => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::InvalidTopicException, format!("Topic name is invalid: {fault}")))
}

/// Rejects a name that differs from an existing one only in dots and underscores, because metrics could not distinguish
/// them. An equal name is not a collision.
pub(crate) fn check_collision(name: &str, topics: &Topics) -> Result<(), ApiError> {
    // The spellings grow by one part at a time. Only those continue with which a topic begins, so they stay few.
    let mut parts = name.split(['.', '_']);
    let mut spellings = Vec::from_iter(parts.next().map(str::to_owned));
    for part in parts {
        let longer = spellings.iter().flat_map(|start| ['.', '_'].map(|sign| format!("{start}{sign}{part}")));
        spellings = longer.filter(|it| topics.has_prefix(it)).collect();
    }

    match spellings.iter().filter(|it| *it != name).find_map(|it| topics.by_name(it)) {
        Some(topic) => Err(ApiError::new(
            ErrorCode::InvalidTopicException,
            format!("Topic '{name}' collides with existing topic: {}", topic.name),
        )),
        None => Ok(()),
    }
}

/// Checks that a new topic gets its own directories on each broker.
/// `pending` are the earlier records of the same request.
///
/// # Errors
/// INVALID_TOPIC_EXCEPTION if a broker's disk ignores case, and the name differs only in case from another topic or an
/// internal one.
pub fn check_topic_case(name: &str, image: &Image, pending: &[MetadataRecord]) -> Result<(), ApiError> {
    let mut brokers = image.cluster.brokers_and_witness();
    let Some(broker) = brokers.find(|it| it.features.iter().any(|feature| feature.name == IGNORES_CASE)) else {
        return Ok(());
    };

    let internal = Some(name.to_ascii_lowercase()).filter(|name| coordinator_topics::is_internal(name));
    let pending = pending.iter().filter_map(|record| match record {
        MetadataRecord::Topic(topic) => Some(&*topic.name),
        _ => None,
    });
    let mut names = image.topics.iter().map(|topic| &*topic.name).chain(pending).chain(internal.as_deref());
    let Some(other) = names.find(|other| *other != name && other.eq_ignore_ascii_case(name)) else { return Ok(()) };

    let message = format!(
        "Topic '{name}' collides with topic '{other}', because a log directory of broker {} ignores the case of names. \
         Choose another name, or keep the data on a case-sensitive file system.",
        broker.broker_id
    );
    Err(ApiError::new(ErrorCode::InvalidTopicException, message))
}

/// Returns the names that occur more than once.
pub(crate) fn duplicate_names<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}
