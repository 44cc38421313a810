//! Layer 8: the coordinators of groups, transactions and share groups. They store their state in internal topics.
//!
//! The handlers in `api` call the coordinators, never the reverse.
//!
//! | module | task |
//! |---|---|
//! | [`shell`] | loads, appends and resigns, in the same way for all coordinators |
//! | [`groups`] | consumer, streams and share groups, and committed offsets |
//! | `transactions` | transactions, their markers, and producer ids |
//! | `share` | the state of share partitions, and the delivery of their records |
//! | `topic_creation` | creates the topics that they need |

pub mod groups;
pub(crate) mod share;
pub mod shell;
pub(crate) mod topic_creation;
pub(crate) mod transactions;

use std::sync::Arc;

use coordinator::share_state::ShareCoordinatorState;

use groups::tables::TableProgress;
use groups::{Groups, RegexResolver};
use share::coordinators::ShareStates;
use share::deliveries::Deliveries;
use share::persister::Persister;
use topic_creation::TopicCreations;
use transactions::producer_ids::ProducerIds;
use transactions::{HangingTransactions, Transactions};

use crate::node::Node;
use crate::partitions::Partitions;
use crate::security::Security;

/// All coordinators of a broker, and the state of the tasks that work for them.
pub(crate) struct Coordinators {
    pub(crate) groups: Arc<Groups>,
    /// Matches the regular expressions of consumer groups.
    regex_resolver: RegexResolver,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) hanging_transactions: HangingTransactions,
    /// Lists of transactions with a regular expression take turns, so that they use at most one core.
    pattern_turn: tokio::sync::Mutex<()>,
    pub(crate) share_states: Arc<ShareStates>,
    persister: Arc<Persister>,
    pub(crate) deliveries: Arc<Deliveries>,
    pub(crate) topic_creations: Arc<TopicCreations>,
    pub(crate) tables: Arc<TableProgress>,
}

impl Coordinators {
    /// Creates the coordinators without a partition. The publisher assigns the partitions.
    pub(crate) fn new(node: &Arc<Node>, partitions: &Arc<Partitions>, security: &Security) -> Coordinators {
        let config = node.config();
        let host = &node.host;
        let client_state = &security.client_state;

        let groups = Arc::new(Groups::limited(
            host.clone(),
            groups::empty_state(&config),
            config.offsets_topic.partitions,
            Some(Arc::clone(&client_state.groups)),
        ));
        let transactions = Arc::new(Transactions::limited(
            host.clone(),
            transactions::empty_state(),
            config.transaction_topic.partitions,
            Some(Arc::clone(&client_state.transactional_ids)),
        ));
        let share_states = Arc::new(ShareStates::new(
            host.clone(),
            ShareCoordinatorState::new(config.share_topic.clone()),
            config.share_topic.partitions,
        ));

        let topic_creations = Arc::new(TopicCreations::default());
        let persister = Arc::new(Persister::new(node, &share_states, &topic_creations));
        let deliveries = Deliveries::new(node, partitions, &groups, &persister, &topic_creations, security);

        Coordinators {
            tables: Arc::new(TableProgress::new(node, &groups)),
            groups,
            regex_resolver: Default::default(),
            transactions,
            producer_ids: Default::default(),
            hanging_transactions: Default::default(),
            pattern_turn: Default::default(),
            share_states,
            persister,
            deliveries: Arc::new(deliveries),
            topic_creations,
        }
    }

    /// Stops all coordinators. Waiting and later requests fail with `COORDINATOR_NOT_AVAILABLE`.
    pub(crate) fn stop(&self) {
        self.groups.stop();
        self.transactions.stop();
        self.share_states.stop();
    }
}
