//! `yeoul.topic.replicas.min`: the fewest replicas that a client may ask for.
//!
//! Existing topics keep their replicas, and can move and grow with them. A restore is exempt, because the new cluster
//! can have fewer brokers than the lost one.

use config::keys::broker::YEOUL_TOPIC_REPLICAS_MIN as SETTING;
use metadata::{Cluster, ConfigResource, ResourceType};
use protocol::messages::ConfigRecord;
use protocol::{ApiError, ErrorCode};

use crate::tiers::invalid;
use crate::{Context, coordinator_topics, replicas_min};

/// The request that names a number of replicas.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    NewTopic,
    /// CreatePartitions with an assignment.
    Growth,
    /// A reassignment that lowers the number.
    Reduction,
}

/// Checks the number of replicas that a request names for a partition.
///
/// Only the three topics of the coordinators are exempt, because they have their own settings.
pub(crate) fn check(context: &Context<'_>, topic: &str, replicas: usize, purpose: Purpose) -> Result<(), ApiError> {
    let minimum = usize::from(replicas_min(context.config, context.image).unsigned_abs());
    if minimum == 1 || coordinator_topics::state_in(topic).is_some() {
        return Ok(());
    }

    let refused = |message: String| Err(ApiError::new(ErrorCode::PolicyViolation, message));
    if let Some(shortage) = shortage(&context.image.cluster, minimum) {
        return refused(format!("{SETTING} is {minimum}, but {shortage}. Add brokers, or lower the setting."));
    }
    if replicas >= minimum {
        return Ok(());
    }

    let remedy = match purpose {
        Purpose::NewTopic => {
            format!("Ask for at least {minimum} replicas, or omit the factor. In an application's settings, use -1.")
        }
        Purpose::Growth => format!("First add replicas with `yeoul rebalance --min-replicas {minimum}`."),
        Purpose::Reduction => "Keep more replicas, or lower the setting.".to_owned(),
    };
    refused(format!("A partition of {topic} would have {replicas} replica(s), but {SETTING} is {minimum}. {remedy}"))
}

/// Checks a change of any setting. With too high a minimum, no client could create a topic.
pub(crate) fn check_record(
    cluster: &Cluster,
    resource: &ConfigResource,
    record: &ConfigRecord,
) -> Result<(), ApiError> {
    if resource.resource_type != ResourceType::BROKER || record.name != SETTING.name {
        return Ok(());
    }
    let Some(value) = &record.value else { return Ok(()) };

    if *resource != ConfigResource::all_brokers() {
        return invalid(format!(
            "A single broker cannot have {SETTING}. Set it with `yeoul configs --alter --broker-defaults`."
        ));
    }
    match value.trim().parse::<usize>() {
        Ok(1) => Ok(()),
        Ok(minimum @ 2..) => match shortage(cluster, minimum) {
            Some(shortage) => invalid(format!("{SETTING} cannot be {minimum}, because {shortage}.")),
            None => Ok(()),
        },
        _ => invalid(format!("{SETTING} must be a number from 1.")),
    }
}

/// Says why no partition can have this many replicas. Fenced brokers count, because they get replicas too.
fn shortage(cluster: &Cluster, replicas: usize) -> Option<String> {
    let brokers = cluster.brokers().count();
    let witness = if cluster.has_witness() { ", and a witness is no replica" } else { "" };
    (brokers < replicas).then(|| format!("the cluster has only {brokers} broker(s){witness}"))
}
