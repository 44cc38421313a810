//! Finds the share groups that would skip the waiting jobs of a restored topic.
//!
//! A kept copy can lack the start offsets of a group: an older version has kept it, or the cluster was lost during the
//! deletion. Such a group starts at its `share.auto.offset.reset`. Only traces show which topic it has read.

use client::{ClientError, Cluster};
use config::keys::group::SHARE_AUTO_OFFSET_RESET;
use metadata::ResourceType;
use protocol::ErrorCode;
use protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use super::Failure;
use super::source::Source;
use super::target::{check, retry};

/// What the cluster knows about a share group and a topic.
enum Trace {
    /// The group has a start offset in the topic, or reads only other topics, or the principal may not see it.
    Unaffected,
    Subscribed,
    /// The group has no start offset in any topic.
    Idle,
    NoGroup,
}

/// Returns the ids of the groups. `is_lost` tells whether the `backup` is that of another cluster.
pub(super) async fn find(
    backup: &Source,
    cluster: &Cluster,
    topic: &str,
    is_lost: bool,
) -> Result<Vec<String>, Failure> {
    let configs = &backup.image.configs;
    let skips = |id: &&String| configs.of_group(id).text(SHARE_AUTO_OFFSET_RESET).is_some_and(|it| it != "earliest");
    let candidates = Vec::from_iter(configs.of_type(ResourceType::GROUP).map(|it| &it.name).filter(skips));
    if candidates.is_empty() {
        return Ok(Vec::new());
    }

    // The stored start offsets of an idle group show which topics it has read.
    let stored = backup.stored_share_groups().await?;
    let mut found = Vec::new();
    for id in candidates {
        let is_affected = match retry(cluster, async |cluster| trace(cluster, id, topic).await).await? {
            Trace::Unaffected => false,
            Trace::Subscribed => true,
            Trace::Idle => !stored.contains(id),
            Trace::NoGroup => is_lost && !stored.contains(id),
        };
        if is_affected {
            found.push(id.clone());
        }
    }
    Ok(found)
}

async fn trace(cluster: &mut Cluster, group_id: &str, topic: &str) -> Result<Trace, ClientError> {
    let request = ShareGroupDescribeRequest { group_ids: vec![group_id.to_owned()], ..Default::default() };
    let code = |response: &ShareGroupDescribeResponse| response.groups.first().map_or(0, |it| it.error_code);
    let described = cluster.call_group_coordinator(group_id, &request, i16::MAX, code).await;
    let groups = match described.and_then(|(_, response)| check(code(&response), None).map(|()| response.groups)) {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(Trace::NoGroup),
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => return Ok(Trace::Unaffected),
        groups => groups?,
    };

    let offsets = cluster.share_group_offsets(group_id).await?;
    let mut subscriptions = groups.iter().flat_map(|it| &it.members).flat_map(|it| &it.subscribed_topic_names);
    Ok(if offsets.keys().any(|it| *it.topic == *topic) {
        Trace::Unaffected
    } else if subscriptions.any(|it| it == topic) {
        Trace::Subscribed
    } else if offsets.is_empty() {
        Trace::Idle
    } else {
        Trace::Unaffected
    })
}
