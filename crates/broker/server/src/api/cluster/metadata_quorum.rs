//! The APIs of the metadata quorum (KIP-595, KIP-630, KIP-853). Only controller listeners serve them.

use std::ops::ControlFlow;
use std::sync::Arc;

use protocol::Reader;
use protocol::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest, UpdateRaftVoterRequest,
    VoteRequest,
};
use quorum::RequestContext;

use crate::Broker;
use crate::api::{Call, Handle, wait_max};
use crate::network::{Done, Started};

impl Call {
    pub(super) fn quorum_context<'a>(&self, broker: &'a Broker) -> RequestContext<'a> {
        RequestContext { version: self.version, listener_name: broker.node.listener_name(self.peer.listener) }
    }
}

/// Passes a request to a method of the quorum. The connection closes if the quorum has stopped.
macro_rules! answer {
    ($broker:ident, $call:ident, $method:ident, $request:ident) => {{
        let broker = Arc::clone($broker);
        async move {
            match broker.node.quorum.$method(&$request, $call.quorum_context(&broker)).await {
                Ok(response) => $call.respond(&response),
                Err(error) => Done::Close(error.into()),
            }
        }
    }};
}

/// Starts a fetch of the metadata log.
pub(in crate::api) fn start_fetch(broker: &Arc<Broker>, call: Call, reader: Reader) -> Started {
    match call.admit::<FetchRequest>(broker, reader) {
        ControlFlow::Continue(request) => {
            // The leader holds a fetch until it has new records.
            // Only the time beyond that limit can make the request slow.
            let awaited = wait_max(broker, request.max_wait_ms);
            let answer = answer!(broker, call, fetch, request);
            Started::LongPoll(Box::pin(async move { answer.await.noting(|notes| notes.awaited = awaited) }))
        }
        ControlFlow::Break(done) => Started::Done(done),
    }
}

impl Handle for VoteRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        Started::Exclusive(Box::pin(answer!(broker, call, vote, self)))
    }
}

impl Handle for BeginQuorumEpochRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        Started::Exclusive(Box::pin(answer!(broker, call, begin_quorum_epoch, self)))
    }
}

impl Handle for EndQuorumEpochRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        Started::Exclusive(Box::pin(answer!(broker, call, end_quorum_epoch, self)))
    }
}

impl Handle for FetchSnapshotRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        Started::Exclusive(Box::pin(answer!(broker, call, fetch_snapshot, self)))
    }
}

impl Handle for UpdateRaftVoterRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        Started::Exclusive(Box::pin(answer!(broker, call, update_raft_voter, self)))
    }
}
