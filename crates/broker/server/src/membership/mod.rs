//! Layer 6: the membership of this node in its cluster (KIP-631). The crate `controller` has the rules.
//!
//! | module | task |
//! |---|---|
//! | `active_controller` | the sessions of all brokers and the periodic elections, while this node leads the quorum |
//! | `addresses` | warns if another broker advertises an address of this broker |
//! | `assignments` | reports the directory of each replica, and failed directories |
//! | `health` | gives up the roles of this node while a disk hangs, or while it reaches no other node |
//! | `heartbeats`, `heartbeat_channel` | the registration, the heartbeats and the controlled shutdown of this broker |
//! | `pings` | finds a silent broker or controller before its timeout |
//! | `quorum_read` | proves that this broker knows each committed change of the metadata |
//! | `registration` | the registration requests, and the registration of this controller |
//! | `second_quorum` | warns of another quorum with the same cluster id |
//! | `single_node` | the faster start and stop of a cluster with one node |
//! | `stored_epoch` | the broker epoch in the log directories |
//! | `voters` | checks whether the other controllers run, and stores the high watermark of the metadata log |

pub(crate) mod active_controller;
pub(crate) mod addresses;
pub(crate) mod assignments;
pub(crate) mod health;
mod heartbeat_channel;
pub(crate) mod heartbeats;
pub(crate) mod pings;
pub(crate) mod quorum_read;
pub(crate) mod registration;
pub(crate) mod second_quorum;
pub(crate) mod single_node;
pub(crate) mod stored_epoch;
pub(crate) mod voters;

use std::time::Duration;

use controller::FailureDetector;
use host::threads::Mutex;
use metadata::Image;
use protocol::Uuid;
use protocol::messages::{NodeProof, RegisterBrokerRecord};
use tasks::watch;
use tokio::sync::Notify;

use crate::node::Node;

/// A process of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incarnation {
    pub(crate) node_id: i32,
    pub(crate) id: Uuid,
}

impl Incarnation {
    /// Returns the `sender` of a request for a controller.
    fn proof(self) -> NodeProof {
        NodeProof { node_id: self.node_id, incarnation_id: self.id }
    }

    /// Returns the broker registration of this process.
    pub(crate) fn registration(self, image: &Image) -> Option<&RegisterBrokerRecord> {
        image.cluster.broker(self.node_id).map(AsRef::as_ref).filter(|known| known.incarnation_id == self.id)
    }

    pub(crate) fn is_unfenced(self, image: &Image) -> bool {
        self.registration(image).is_some_and(|known| !known.fenced)
    }
}

/// The state that the tasks and the handlers of the membership share.
pub(crate) struct Membership {
    pub(crate) incarnation: Incarnation,
    controller: active_controller::ControllerState,
    failure_detector: Mutex<FailureDetector>,
    voters: quorum_read::Voters,
    /// Signals that a log directory went offline, hangs, or works again.
    pub(crate) directories_changed: Notify,
    failure: watch::Sender<Option<String>>,
}

impl Membership {
    pub(crate) fn new(incarnation: Incarnation) -> Membership {
        let failure = watch::channel(None).0;
        let failure_detector = Mutex::new(FailureDetector::new(incarnation.node_id));
        Membership {
            incarnation,
            failure_detector,
            voters: quorum_read::Voters::default(),
            controller: Default::default(),
            directories_changed: Notify::new(),
            failure,
        }
    }

    /// Reports that the node must stop. The reason contains advice.
    pub(crate) fn fail(&self, reason: String) {
        self.failure.send_replace(Some(reason));
    }

    /// Waits for a reason to stop.
    pub(crate) async fn failed(&self) -> String {
        self.failure.subscribe().wait_for(Option::is_some).await.ok().flatten().unwrap_or_default()
    }
}

/// Sleeps until an uptime. Timers cannot wait for ever, so this returns after a day at the latest.
async fn sleep_until(node: &Node, uptime_ms: i64) {
    let pause_ms = uptime_ms.saturating_sub(node.host.clock.uptime_ms()).min(24 * 60 * 60 * 1000);
    if pause_ms > 0 {
        tokio::time::sleep(Duration::from_millis(pause_ms.unsigned_abs())).await;
    }
}
