//! The sessions of brokers. They exist only in the memory of the active controller.

use std::collections::BTreeMap;

use metadata::Image;
use protocol::messages::RegisterBrokerRecord;

/// The time in which a Yeoul broker replaces a closed connection, if it is alive.
const RECONNECT_MS: i64 = 500;
/// If two brokers disconnect within this time, the network is the more likely cause.
const COMMON_CAUSE_MS: i64 = 1000;

/// The connection that carries a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatConnection {
    /// A number that no other connection of this process has. Newer connections have higher numbers.
    pub id: u64,
    /// Whether the broker named itself Yeoul in ApiVersions. Apache Kafka reconnects only for its next heartbeat.
    pub is_yeoul: bool,
}

/// The controller's knowledge about one registration of a broker. Times are uptimes.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    broker_epoch: i64,
    /// The broker has caught up when it has applied this offset.
    pub(crate) registration_offset: i64,
    /// The last offset that the broker has applied.
    metadata_offset: i64,
    /// The last offset of the decision that moved the broker's leaderships.
    pub(crate) shutdown_offset: Option<i64>,
    expires_ms: i64,
    connection: Option<HeartbeatConnection>,
    disconnected_ms: Option<i64>,
    reconnect_by_ms: Option<i64>,
}

impl Session {
    fn ended(broker_epoch: i64) -> Session {
        Session {
            broker_epoch,
            // The epoch is the first offset of the decision with the registration, and brokers apply a decision as a
            // whole.
            registration_offset: broker_epoch,
            metadata_offset: -1,
            shutdown_offset: None,
            expires_ms: i64::MIN,
            connection: None,
            disconnected_ms: None,
            reconnect_by_ms: None,
        }
    }

    fn end_ms(&self) -> i64 {
        self.expires_ms.min(self.reconnect_by_ms.unwrap_or(i64::MAX))
    }
}

/// The sessions by broker id. Only the image says whether a broker is fenced, so a decision that the log rejects can be
/// made again.
#[derive(Clone, Debug)]
pub(crate) struct Sessions {
    by_broker: BTreeMap<i32, Session>,
    timeout_ms: i64,
}

impl Sessions {
    /// Gives each unfenced broker a full session to find this controller.
    pub(crate) fn new(image: &Image, timeout_ms: i64, uptime_ms: i64) -> Sessions {
        let mut sessions = Sessions { by_broker: BTreeMap::new(), timeout_ms };
        for broker in image.cluster.brokers_and_witness().filter(|broker| !broker.fenced) {
            sessions.of(broker.broker_id, broker.broker_epoch).expires_ms = uptime_ms + timeout_ms;
        }
        sessions
    }

    /// Returns the session of a registration. It replaces the session of another epoch.
    pub(crate) fn of(&mut self, broker_id: i32, broker_epoch: i64) -> &mut Session {
        let session = self.by_broker.entry(broker_id).or_insert_with(|| Session::ended(broker_epoch));
        if session.broker_epoch != broker_epoch {
            *session = Session::ended(broker_epoch);
        }
        session
    }

    pub(crate) fn renew(
        &mut self,
        broker: &RegisterBrokerRecord,
        metadata_offset: i64,
        connection: HeartbeatConnection,
        uptime_ms: i64,
    ) {
        let expires_ms = uptime_ms + self.timeout_ms;
        let session = self.of(broker.broker_id, broker.broker_epoch);
        // A slow controller can read the last heartbeat of an abandoned connection after the first heartbeat of its
        // successor.
        let connection = session.connection.filter(|known| known.id > connection.id).unwrap_or(connection);
        *session =
            Session { metadata_offset, expires_ms, connection: Some(connection), reconnect_by_ms: None, ..*session };
    }

    pub(crate) fn end(&mut self, broker_id: i32) {
        if let Some(session) = self.by_broker.get_mut(&broker_id) {
            session.expires_ms = i64::MIN;
            session.connection = None;
        }
    }

    pub(crate) fn forget_unregistered(&mut self, image: &Image) {
        self.by_broker.retain(|id, _| image.cluster.broker(*id).is_some());
    }

    pub(crate) fn connection_closed(&mut self, connection_id: u64, uptime_ms: i64) {
        let uses_it = |session: &Session| session.connection.is_some_and(|connection| connection.id == connection_id);
        let is_recent = |session: &Session| session.disconnected_ms.is_some_and(|ms| uptime_ms - ms <= COMMON_CAUSE_MS);
        let Some(session) = self.by_broker.values_mut().find(|session| uses_it(session)) else { return };

        let reconnects = session.connection.take().is_some_and(|connection| connection.is_yeoul);
        session.disconnected_ms = Some(uptime_ms);
        session.reconnect_by_ms = reconnects.then_some(uptime_ms + RECONNECT_MS);

        // Several disconnections point to the network, so all running sessions get their full timeout again.
        if self.by_broker.values().filter(|session| is_recent(session)).count() > 1 {
            let running = self.by_broker.values_mut().filter(|session| session.end_ms() > uptime_ms);
            for session in running {
                session.reconnect_by_ms = None;
            }
        }
    }

    /// The time at which the controller considers the broker dead.
    pub(crate) fn end_ms(&self, broker: &RegisterBrokerRecord) -> i64 {
        self.get(broker).map_or(i64::MIN, Session::end_ms)
    }

    pub(crate) fn is_connected(&self, broker: &RegisterBrokerRecord) -> bool {
        self.get(broker).is_some_and(|session| session.connection.is_some())
    }

    /// The unfenced broker whose session ends first.
    pub(crate) fn first_to_end<'a>(&self, image: &'a Image) -> Option<&'a RegisterBrokerRecord> {
        image
            .cluster
            .brokers_and_witness()
            .map(AsRef::as_ref)
            .filter(|broker| !broker.fenced)
            .min_by_key(|broker| self.end_ms(broker))
    }

    /// Whether all active brokers have applied this offset.
    pub(crate) fn all_applied(&self, image: &Image, offset: i64) -> bool {
        let mut active = image.cluster.brokers_and_witness().filter(|broker| image.cluster.is_active(broker.broker_id));
        active.all(|broker| self.get(broker).is_some_and(|session| session.metadata_offset >= offset))
    }

    fn get(&self, broker: &RegisterBrokerRecord) -> Option<&Session> {
        self.by_broker.get(&broker.broker_id).filter(|session| session.broker_epoch == broker.broker_epoch)
    }
}
