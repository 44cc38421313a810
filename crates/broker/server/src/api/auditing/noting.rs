//! Passes the entries of successful requests to the console's list of changes.
//! It works without the audit trail and its thread.

use std::sync::Arc;

use protocol::Reader;

use super::{Before, Describe, Exchange, TABLE, origin};
use crate::Broker;
use crate::api::Call;
use crate::monitoring::changes;
use crate::network::{Done, Started};
use crate::node::long_work::{self, LARGE_REQUEST_BYTES};
use crate::security::audit::Origin;

/// A running request that can change the cluster.
pub(in crate::api) struct Noting {
    broker: Arc<Broker>,
    origin: Origin,
    describe: Describe,
    exchange: Exchange,
}

impl Noting {
    /// Returns `None` if the list of changes does not contain such requests.
    pub(in crate::api) fn begin(broker: &Arc<Broker>, call: &Call, body: &Reader) -> Option<Box<Noting>> {
        if !changes::is_noted(call.key) || broker.monitoring.changes.is_none() {
            return None;
        }
        let (_, describe) = TABLE.iter().find(|(key, _)| *key == call.key)?;
        let request = body.peek(body.remaining()).ok()?;
        let exchange = Exchange { version: call.version, request, response: None, before: Before::of(broker) };
        Some(Box::new(Noting {
            broker: Arc::clone(broker),
            origin: origin(broker, call, None),
            describe: *describe,
            exchange,
        }))
    }

    /// Notes the request when it is done, before the client receives the response.
    pub(in crate::api) fn follow(self: Box<Self>, started: Started) -> Started {
        match started {
            Started::Done(done) => Started::Done(self.finish(done)),
            started => started.map_pending(|pending| Box::pin(async move { self.finish(pending.await) })),
        }
    }

    fn finish(self: Box<Self>, done: Done) -> Done {
        let Noting { broker, origin, describe, mut exchange } = *self;
        if let (Done::Response(response), Some(changes)) = (&done, &broker.monitoring.changes)
            && response.notes.successes > 0
        {
            exchange.response = Some(response.without_length());
            let offsets = exchange.before.committed.offset..broker.node.quorum.high_watermark();
            let is_long = exchange.request.remaining() > LARGE_REQUEST_BYTES;
            let note = || changes.note_request(origin, offsets, Box::new(move |entries| describe(exchange, entries)));
            if is_long { long_work::run_blocking(note) } else { note() }
        }
        done
    }
}
