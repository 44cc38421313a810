//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
//! ReadShareGroupStateSummary (KIP-932): the requests of other brokers to the share coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;

use authorizer::checks;
use coordinator::share_state::{Operation, SharePartitionKey};
use protocol::{ErrorCode, Uuid, messages as m};

use crate::Broker;
use crate::api::guards::Guard;
use crate::api::lists::{Listing, repetitions};
use crate::api::{Call, Handle};
use crate::coordinators::share::state_messages::{ByTopic, StateRequest};
use crate::network::Started;
use crate::security::access::Access;

macro_rules! handlers {
    ($($request:ident: $checks:ident,)*) => {$(
        impl Handle for m::$request {
            fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
                start(&self, broker, call)
            }
        }

        impl Guard for m::$request {
            fn denial(&self, access: &Access, _: &Call) -> Option<Self::Response> {
                Some(refused(self, access.check_cluster(checks::$checks::CLUSTER).err()?))
            }
        }

        impl Listing for m::$request {
            fn repetitions(&self) -> usize {
                repetitions(self.partitions())
            }
        }
    )*};
}

handlers! {
    InitializeShareGroupStateRequest: initialize_share_group_state,
    ReadShareGroupStateRequest: read_share_group_state,
    WriteShareGroupStateRequest: write_share_group_state,
    DeleteShareGroupStateRequest: delete_share_group_state,
    ReadShareGroupStateSummaryRequest: read_share_group_state_summary,
}

fn start<R: StateRequest>(request: &R, broker: &Broker, call: Call) -> Started {
    let group_id = Arc::<str>::from(request.group_id());
    let operations = request.operations();
    if group_id.is_empty() || has_empty_topic::<R>(&operations) {
        return call.done(&R::response(Vec::new()));
    }

    // As in Kafka, a repeated partition is executed each time, and the response contains its last result.
    let mut replies = BTreeMap::<Uuid, BTreeMap<i32, _>>::new();
    for (topic_id, operations) in operations {
        for (partition, operation) in operations {
            let key = SharePartitionKey { group_id: Arc::clone(&group_id), topic_id, partition };
            replies
                .entry(topic_id)
                .or_default()
                .insert(partition, broker.coordinators.share_states.execute(key, operation));
        }
    }

    call.pipelined(async move {
        let mut topics = Vec::new();
        for (topic_id, replies) in replies {
            let mut results = Vec::new();
            for (partition, reply) in replies {
                results.push((partition, reply.await));
            }
            topics.push((topic_id, results));
        }
        R::response(topics)
    })
}

/// Kafka ignores a request with a topic without partitions. An initialization ignores only that topic.
fn has_empty_topic<R: StateRequest>(operations: &ByTopic<Operation>) -> bool {
    R::API_KEY != protocol::ApiKey::INITIALIZE_SHARE_GROUP_STATE
        && operations.iter().any(|(_, partitions)| partitions.is_empty())
}

fn refused<R: StateRequest>(request: &R, error: ErrorCode) -> R::Response {
    let refuse = |(partition, _)| (partition, Err(error.into()));
    let topics = request.operations().into_iter();
    R::response(topics.map(|(topic_id, entries)| (topic_id, entries.into_iter().map(refuse).collect())).collect())
}
