//! The subscribed topics and their partition counts. Both may change while the consumer runs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;

/// How often the consumer checks whether a missing topic exists now.
const LOOK_FOR_MISSING_EVERY: Duration = Duration::from_secs(1);

/// A subscription to topics.
#[derive(Clone)]
pub enum Topics {
    /// Topics by name.
    Named(Vec<String>),
    /// All topics whose names this function accepts.
    Matching(Arc<dyn Fn(&str) -> bool + Send + Sync>),
    /// All topics that match an RE2 expression. With the consumer protocol (KIP-848) the broker evaluates the
    /// expression; otherwise the client uses the function.
    Expression(String, Arc<dyn Fn(&str) -> bool + Send + Sync>),
}

impl fmt::Debug for Topics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Topics::Named(names) => f.debug_tuple("Named").field(names).finish(),
            Topics::Matching(_) => f.write_str("Matching"),
            Topics::Expression(expression, _) => f.debug_tuple("Expression").field(expression).finish(),
        }
    }
}

/// The number of partitions of each topic.
pub(crate) type Counts = BTreeMap<String, i32>;

/// The subscription and the partition counts of the last metadata.
#[derive(Debug)]
pub(super) struct Subscription {
    topics: Topics,
    /// Whether the broker may create a missing topic.
    creates_topics: bool,
    counts: Counts,
    due: Instant,
}

impl Subscription {
    pub(super) fn new(topics: Topics, creates_topics: bool) -> Subscription {
        Subscription { topics, creates_topics, counts: Counts::new(), due: Instant::now() }
    }

    /// Returns the names of the subscribed topics, including missing ones.
    pub(super) fn names(&self) -> Vec<String> {
        match &self.topics {
            Topics::Named(names) => names.clone(),
            Topics::Matching(_) | Topics::Expression(..) => self.counts.keys().cloned().collect(),
        }
    }

    /// Returns the expression that the broker can evaluate.
    pub(super) fn expression(&self) -> Option<&str> {
        match &self.topics {
            Topics::Expression(expression, _) => Some(expression),
            Topics::Named(_) | Topics::Matching(_) => None,
        }
    }

    /// Requests metadata if it is due. Returns the partition counts if they have changed.
    pub(super) async fn refresh(&mut self, cluster: &mut Cluster) -> Result<Option<&Counts>, ClientError> {
        if Instant::now() < self.due {
            return Ok(None);
        }

        let counts = match &self.topics {
            Topics::Named(names) => {
                let metadata = cluster.metadata(Some(names), self.creates_topics).await?;
                counts(&metadata.topics, |_| true)?
            }
            Topics::Matching(matches) | Topics::Expression(_, matches) => {
                counts(&cluster.topics().await?, |name| matches(name))?
            }
        };

        let missing = self.missing(&counts);
        if let Some(missing) = &missing {
            tracing::warn!("{missing}");
        }
        let pause = if missing.is_some() { LOOK_FOR_MISSING_EVERY } else { cluster.options().metadata_age_max };
        self.due = Instant::now() + pause;

        let is_new = counts != self.counts;
        self.counts = counts;
        Ok(is_new.then_some(&self.counts))
    }

    /// Returns a message about subscribed topics that do not exist.
    fn missing(&self, counts: &Counts) -> Option<String> {
        match &self.topics {
            Topics::Named(names) => {
                let missing: Vec<&str> =
                    names.iter().filter(|name| !counts.contains_key(*name)).map(String::as_str).collect();
                (!missing.is_empty()).then(|| format!("these topics do not exist yet: {}", missing.join(", ")))
            }
            Topics::Matching(_) | Topics::Expression(..) => {
                counts.is_empty().then(|| "no topic matches the subscription yet".to_owned())
            }
        }
    }
}

/// Returns the partition counts of the existing topics. An error that is not retriable ends the search.
pub(super) fn counts(topics: &[MetadataResponseTopic], wanted: impl Fn(&str) -> bool) -> Result<Counts, ClientError> {
    let mut counts = Counts::new();
    for topic in topics {
        let name = topic.name.clone().unwrap_or_default();
        match ErrorCode::from(topic.error_code) {
            ErrorCode::None if wanted(&name) => {
                counts.insert(name, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
            }
            code if code.is_error() && !code.is_retriable() => return Err(ClientError::refused_for(&name, code)),
            _ => {}
        }
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use protocol::messages::metadata_response::MetadataResponsePartition;

    use super::*;

    fn topic(name: &str, partitions: usize, code: ErrorCode) -> MetadataResponseTopic {
        MetadataResponseTopic {
            name: Some(name.to_owned()),
            error_code: code.code(),
            partitions: vec![MetadataResponsePartition::default(); partitions],
            ..MetadataResponseTopic::default()
        }
    }

    #[test]
    fn only_existing_topics_of_the_subscription_are_counted() {
        let topics = [
            topic("a", 3, ErrorCode::None),
            topic("b", 2, ErrorCode::None),
            topic("c", 0, ErrorCode::UnknownTopicOrPartition),
        ];
        let counted = counts(&topics, |name| name != "b").unwrap();
        assert_eq!(counted, Counts::from([("a".to_owned(), 3)]));
    }

    #[test]
    fn an_invalid_topic_name_is_an_error() {
        let refused = counts(&[topic("no such name!", 0, ErrorCode::InvalidTopicException)], |_| true);
        assert_eq!(refused.unwrap_err().code(), Some(ErrorCode::InvalidTopicException));
    }

    #[test]
    fn a_missing_topic_is_reported() {
        let subscription = Subscription::new(Topics::Named(vec!["a".to_owned(), "b".to_owned()]), true);
        let there = Counts::from([("a".to_owned(), 1)]);
        assert_eq!(subscription.missing(&there).unwrap(), "these topics do not exist yet: b");
        assert_eq!(subscription.names(), ["a", "b"]);
    }
}
