//! The state that handlers, coordinators and monitoring share.

use std::sync::Arc;

use protocol::ApiKey;

use crate::api::ApiState;
use crate::coordinators::Coordinators;
use crate::log_dirs::LogDirs;
use crate::lookups::Lookups;
use crate::membership::Membership;
use crate::meters::Meters;
use crate::monitoring::Monitoring;
use crate::network::Peer;
use crate::node::Node;
use crate::partitions::Partitions;
use crate::points::Points;
use crate::schemas::Schemas;
use crate::security::Security;
use crate::security::access::Access;

/// The state of a running node: a field for each folder that has state.
pub(crate) struct Broker {
    pub(crate) node: Arc<Node>,
    pub(crate) meters: Arc<Meters>,
    pub(crate) security: Security,
    pub(crate) log_dirs: Arc<LogDirs>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) coordinators: Arc<Coordinators>,
    pub(crate) schemas: Arc<Schemas>,
    pub(crate) lookups: Arc<Lookups>,
    pub(crate) points: Arc<Points>,
    pub(crate) monitoring: Monitoring,
    pub(crate) api: ApiState,
}

impl Broker {
    /// Returns the current permissions of a client. A denial names `api` in the log.
    pub(crate) fn access(&self, peer: &Arc<Peer>, api: ApiKey) -> Access {
        Access::of(&self.node, self.security.authorizer.as_ref(), peer, api)
    }
}
