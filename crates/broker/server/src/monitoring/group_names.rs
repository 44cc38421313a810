//! The report about the names of groups: who shares them, and who has reserved them.

use std::collections::BTreeSet;

use authorizer::{Operation, ResourceType};
use coordinator::{GroupCoordinatorState, LiveGroups, Reservation};
use diagnostics::NameReport;
use metadata::ConfigResource;
use protocol::ErrorCode;

use crate::Broker;
use crate::monitoring::sampling::of_member;
use crate::security::access::Access;

/// The report about all groups ends after this many.
const GROUPS_MAX: usize = 1_000;

/// Reports a group with its members. For the empty id, reports this coordinator's groups with a collision or a
/// reservation, without their members.
pub(crate) fn report(broker: &Broker, access: &Access, group_id: &str) -> Result<Vec<NameReport>, ErrorCode> {
    if !group_id.is_empty() {
        return Ok(vec![of_group(broker, access, group_id, true)?]);
    }
    let published = broker.node.published();
    let collisions = broker.coordinators.groups.collisions();
    let configured = published.image.configs.of_type(metadata::ResourceType::GROUP).map(|group| group.name.as_str());
    let ids: BTreeSet<&str> = collisions.iter().map(|(id, _)| &**id).chain(configured).collect();
    let reports = ids.into_iter().filter_map(|id| of_group(broker, access, id, false).ok());
    Ok(reports
        .filter(|it| it.collision.is_some() || it.reservation.iter().any(Option::is_some))
        .take(GROUPS_MAX)
        .collect())
}

fn of_group(broker: &Broker, access: &Access, id: &str, with_members: bool) -> Result<NameReport, ErrorCode> {
    if !access.allows_operation(Operation::Describe, ResourceType::Group, id) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let groups = &broker.coordinators.groups;
    let read = |state: &GroupCoordinatorState, live: &LiveGroups| {
        let summary = if with_members { state.summary(live, id) } else { None };
        let offsets = state.group(id);
        let topics: BTreeSet<_> =
            offsets.iter().flat_map(|saved| saved.offsets.iter()).map(|(topic, ..)| topic).collect();
        NameReport {
            collision: state.collision(live, id).cloned(),
            members: summary.into_iter().flat_map(|it| it.members).map(|it| of_member(it).member).collect(),
            has_offsets: !topics.is_empty(),
            topics: if with_members { topics.into_iter().map(str::to_owned).collect() } else { Default::default() },
            skips: if with_members { live.recent_skips(id) } else { Vec::new() },
            ..NameReport::default()
        }
    };

    let partition = groups.partition_of(id).filter(|it| groups.partitions_led().contains(it));
    let found = groups.peek(partition.ok_or(ErrorCode::NotCoordinator)?, read);
    let mut report = NameReport { group: id.to_owned(), ..found.ok_or(ErrorCode::CoordinatorLoadInProgress)? };

    let is_visible = |topic: &str| access.allows_operation(Operation::Describe, ResourceType::Topic, topic);
    // The report has no topics of a share group.
    report.hides_topics =
        if report.has_offsets { !report.topics.iter().all(|topic| is_visible(topic)) } else { access.is_restricted() };
    report.topics.retain(|topic| is_visible(topic));
    report.skips.retain(|skip| is_visible(&skip.topic));
    report.collision = report.collision.map(|collision| collision.restricted(is_visible));
    if access.allows_operation(Operation::DescribeConfigs, ResourceType::Group, id) {
        let resource = ConfigResource { resource_type: metadata::ResourceType::GROUP, name: id.to_owned() };
        let configs = &broker.node.published().image.configs;
        report.reservation = Reservation::SETTINGS.map(|name| configs.get(&resource, name).map(str::to_owned)).into();
    }
    Ok(report)
}
