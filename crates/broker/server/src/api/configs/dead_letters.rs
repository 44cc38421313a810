//! The permissions for the dead letters of a share group. Letters copy the group's records to another topic, so they
//! need `Read` on the group's topics, and `Write` on the target.

use authorizer::checks::{produce, share_fetch};
use config::keys::group::{
    ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE, ERRORS_DEADLETTERQUEUE_TOPIC_NAME, YEOUL_SHARE_LETTERS_AUTHOR,
};
use metadata::ResourceType;
use protocol::messages::DescribeShareGroupOffsetsRequest;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::{ApiError, Listener};

use crate::Broker;
use crate::api::Call;
use crate::coordinators::groups::share_offsets;
use crate::coordinators::share::dead_letters::author;
use crate::coordinators::shell::partition_in;
use crate::node::internal_topics::CONSUMER_OFFSETS;

const NEEDS_WRITE: &str = "You need the permission Write on the dead letter topic of the group.";
const NEEDS_READ: &str =
    "You need the permission Read on each topic of the group, because dead letters copy its records.";

/// A change of a group's settings that concerns its dead letters.
pub(super) struct LetterChange {
    group_id: String,
    /// The dead letter topic after the change. Empty if there is none.
    target: String,
    /// Whether the request itself leaves the group without that topic.
    removes_target: bool,
    /// The author that the request itself names, as a restore does.
    named_author: Option<String>,
}

impl LetterChange {
    /// `settings` has the name of each changed setting, with its value unless the request deletes it.
    pub(super) fn of<'a>(
        broker: &Broker,
        resource_type: i8,
        group_id: &str,
        settings: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Option<LetterChange> {
        if ResourceType(resource_type) != ResourceType::GROUP {
            return None;
        }

        let mut named_target = None;
        let mut named_author = None;
        let mut is_concerned = false;
        for (name, value) in settings {
            if name == ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name {
                named_target = Some(value.unwrap_or_default().trim());
            } else if name == YEOUL_SHARE_LETTERS_AUTHOR.name {
                named_author = value.map(str::to_owned);
            } else if name != ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE.name {
                continue;
            }
            is_concerned = true;
        }
        if !is_concerned {
            return None;
        }

        let published = broker.node.published();
        let stored_target = published.image.configs.of_group(group_id).text(ERRORS_DEADLETTERQUEUE_TOPIC_NAME);
        let target = named_target.or(stored_target).unwrap_or_default().to_owned();
        Some(LetterChange {
            group_id: group_id.to_owned(),
            target,
            removes_target: named_target == Some(""),
            named_author,
        })
    }

    /// Checks the topics that the group has now. Those that it gains later are checked before each letter.
    async fn check(self, broker: &Broker, call: &Call) -> Result<(), ApiError> {
        let access = call.access(broker);
        if !access.is_restricted() || self.target.is_empty() {
            return Ok(());
        }
        access.check(produce::TOPIC, &self.target).map_err(|code| ApiError::new(code, NEEDS_WRITE))?;

        // A controller knows no groups. The forwarding broker has checked their topics.
        if call.listener == Listener::Controller {
            return Ok(());
        }
        for topic in topics_of(broker, &self.group_id).await.unwrap_or_default() {
            access.check(share_fetch::TOPIC, &topic).map_err(|code| ApiError::new(code, NEEDS_READ))?;
        }
        Ok(())
    }

    /// Returns the new value of `yeoul.share.letters.author`. An administrator could grant itself each permission.
    pub(super) fn author(self, broker: &Broker, call: &Call) -> Option<String> {
        if call.requester(broker).is_administrator {
            return self.named_author;
        }
        (!self.removes_target).then(|| author::encode(&call.peer))
    }
}

/// Returns `None` if the group's coordinator does not answer.
async fn topics_of(broker: &Broker, group_id: &str) -> Option<Vec<String>> {
    let coordinator = partition_in(&broker.node.published().image, CONSUMER_OFFSETS, group_id)?.leader;
    let group = if coordinator == broker.node.id {
        share_offsets::describe_all(&broker.node, &broker.partitions, &broker.coordinators, group_id).await
    } else {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: group_id.to_owned(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        broker.node.ask_broker(coordinator, &request).await.ok()?.groups.pop()?
    };
    Some(group.topics.into_iter().map(|topic| topic.topic_name).collect())
}

/// Removes the resources whose change of dead letters the caller may not make, and returns a result for each.
pub(super) async fn take_forbidden<R, T>(
    broker: &Broker,
    call: &Call,
    resources: &mut Vec<R>,
    change_of: fn(&Broker, &R) -> Option<LetterChange>,
    result: fn(&R, ApiError) -> T,
) -> Vec<T> {
    let mut results = Vec::new();
    for resource in std::mem::take(resources) {
        if let Some(change) = change_of(broker, &resource)
            && let Err(error) = change.check(broker, call).await
        {
            results.push(result(&resource, error));
        } else {
            resources.push(resource);
        }
    }
    results
}
