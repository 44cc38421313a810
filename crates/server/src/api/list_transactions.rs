//! ListTransactions (KIP-664, KIP-994, KIP-1152): the transactional ids of all partitions that this broker leads.

use std::sync::Arc;

use coordinator::transactions::{ListFilter, Reply, Request};
use protocol::ErrorCode;
use protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use super::{Call, Handle};
use crate::network::Started;
use crate::{Broker, long_work};

impl Handle for ListTransactionsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        // Even a short pattern can take long to compile and to match.
        call.settling(long_work::run_blocking(|| list_transactions(broker, self)))
    }
}

pub(crate) fn list_transactions(
    broker: &Broker,
    request: ListTransactionsRequest,
) -> impl Future<Output = ListTransactionsResponse> + use<> {
    let filter = ListFilter::new(request, broker.host.clock.now_ms()).map(Arc::new);
    let started =
        filter.map(|filter| (broker.transactions.request_in_all(&Request::List(Arc::clone(&filter))), filter));
    async move {
        match started {
            Ok((replies, filter)) => merged(&filter, replies.await),
            Err(error) => refused(error),
        }
    }
}

/// Returns all transactional ids, or the first error. Skips partitions that have moved to another broker in the meantime.
fn merged(filter: &ListFilter, replies: Vec<Result<Reply, ErrorCode>>) -> ListTransactionsResponse {
    let mut all = ListTransactionsResponse { unknown_state_filters: filter.unknown_states(), ..Default::default() };
    for reply in replies.into_iter().flatten() {
        match reply {
            Reply::Listed(states) => all.transaction_states.extend(states),
            Reply::Failed(error) if error != ErrorCode::NotCoordinator => return refused(error),
            _ => {}
        }
    }
    all
}

fn refused(error: ErrorCode) -> ListTransactionsResponse {
    ListTransactionsResponse { error_code: error.code(), ..Default::default() }
}
