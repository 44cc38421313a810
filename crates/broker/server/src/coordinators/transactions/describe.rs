//! Describes the producer and the current transaction of transactional ids.

use std::collections::BTreeSet;

use authorizer::checks;
use coordinator::transactions::{Reply, Request};
use futures::FutureExt;
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};

use crate::coordinators::Coordinators;
use crate::coordinators::shell::error_code_of;
use crate::node::long_work::join_many;
use crate::security::access::Access;

pub(crate) fn describe_transactions(
    coordinators: &Coordinators,
    access: &Access,
    request: &DescribeTransactionsRequest,
) -> impl Future<Output = DescribeTransactionsResponse> + use<> {
    // Otherwise a small request could repeat a large transaction until the memory is exhausted.
    let mut seen = BTreeSet::new();
    let ids = request.transactional_ids.iter().filter(|id| seen.insert(*id));
    let states = join_many(ids.map(|id| describe(coordinators, access, id.clone())));
    states.map(|transaction_states| DescribeTransactionsResponse { transaction_states, ..Default::default() })
}

fn describe(
    coordinators: &Coordinators,
    access: &Access,
    transactional_id: String,
) -> impl Future<Output = TransactionState> + use<> {
    let checked = access.check(checks::describe_transactions::TRANSACTION, &transactional_id);
    let reply = checked.map(|()| coordinators.transactions.ask(Request::Describe(transactional_id.as_str().into())));
    let access = access.clone();
    async { reply?.await }.map(move |reply| match reply {
        Ok(Reply::Described(mut state)) => {
            state.topics.retain(|topic| access.allows(checks::describe_transactions::TOPIC, &topic.topic));
            state
        }
        other => TransactionState { transactional_id, error_code: error_code_of(&other), ..Default::default() },
    })
}
