//! Lists the transactional ids of all partitions that this broker leads.

use std::sync::Arc;
use std::time::Duration;

use authorizer::checks;
use coordinator::transactions::{ListFilter, Reply, Request};
use protocol::ErrorCode;
use protocol::messages::list_transactions_response::TransactionState;
use protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use crate::coordinators::Coordinators;
use crate::node::Node;
use crate::node::long_work::run_blocking;
use crate::security::access::Access;

/// Even a short pattern can take long to match long ids. The request fails after this time.
const MATCH_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn list_transactions(
    node: &Node,
    coordinators: &Coordinators,
    access: &Access,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let has_pattern = request.transactional_id_pattern.as_ref().is_some_and(|pattern| !pattern.is_empty());
    let _turn = if has_pattern { Some(coordinators.pattern_turn.lock().await) } else { None };
    list(node, coordinators, access, request).await.unwrap_or_else(refused)
}

async fn list(
    node: &Node,
    coordinators: &Coordinators,
    access: &Access,
    request: ListTransactionsRequest,
) -> Result<ListTransactionsResponse, ErrorCode> {
    let (filter, replies) = run_blocking(|| {
        let filter = Arc::new(ListFilter::new(request, node.host.clock.now_ms())?);
        let replies = coordinators.transactions.request_in_all(&Request::List(Arc::clone(&filter)));
        Ok::<_, ErrorCode>((filter, replies))
    })?;
    let replies = replies.await;
    let transaction_states = run_blocking(|| matching(node, access, &filter, merged(replies)?))?;
    Ok(ListTransactionsResponse {
        transaction_states,
        unknown_state_filters: filter.unknown_states(),
        ..Default::default()
    })
}

fn matching(
    node: &Node,
    access: &Access,
    filter: &ListFilter,
    mut states: Vec<TransactionState>,
) -> Result<Vec<TransactionState>, ErrorCode> {
    let deadline = node.host.clock.monotonic() + MATCH_TIME_MAX;
    let has_time = || node.host.clock.monotonic() < deadline;
    states.retain(|state| access.allows(checks::list_transactions::TRANSACTION, &state.transactional_id));
    states.retain(|state| has_time() && filter.matches(&state.transactional_id));
    if has_time() { Ok(states) } else { Err(ErrorCode::RequestTimedOut) }
}

/// Returns all transactional ids, or the first error.
/// Skips partitions that have moved to another broker in the meantime.
fn merged(replies: Vec<Result<Reply, ErrorCode>>) -> Result<Vec<TransactionState>, ErrorCode> {
    let mut all = Vec::new();
    for reply in replies.into_iter().flatten() {
        match reply {
            Reply::Listed(states) => all.extend(states),
            Reply::Failed(error) if error != ErrorCode::NotCoordinator => return Err(error),
            _ => {}
        }
    }
    Ok(all)
}

fn refused(error: ErrorCode) -> ListTransactionsResponse {
    ListTransactionsResponse { error_code: error.code(), ..Default::default() }
}
