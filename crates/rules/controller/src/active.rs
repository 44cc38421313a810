//! The decisions that depend on time: registrations, heartbeats, ended sessions and periodic elections (KIP-631).

use config::keys::broker::*;
use metadata::Image;
use protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse, MetadataRecord, RegisterBrokerRecord,
};
use protocol::{ApiError, ErrorCode};

use crate::brokers::{
    check_cluster_member, check_epoch, check_registration, clean_epochs, inherit_clean_epochs, registration, unfence,
};
use crate::directories::{LOG_DIRS_MAX, cordon, take_offline};
use crate::draft::Draft;
use crate::elections::{preferred_elections, unclean_elections};
use crate::leader_moves::RecentMoves;
use crate::sessions::{HeartbeatConnection, Sessions};
use crate::{Context, Decision, backups, defaults, departures, witness, zones};

/// Maximum number of periodic elections in one decision, as in Kafka.
const ELECTIONS_MAX: usize = 1000;
/// The pause before the remaining elections, in which the controller serves requests.
const ELECTIONS_PAUSE_MS: i64 = 100;

/// The time and the metadata log when a request arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// Uptime in milliseconds.
    pub uptime_ms: i64,
    /// The offset that the first record of the decision gets.
    pub next_offset: i64,
}

impl Arrival {
    fn last_offset(self, record_count: usize) -> i64 {
        self.next_offset + record_count as i64 - 1
    }
}

/// The memory of the active controller. It lives as long as this node leads the quorum in one epoch.
#[derive(Clone, Debug)]
pub struct ActiveController {
    cluster_id: String,
    sessions: Sessions,
    moves: RecentMoves,
    preferred: ElectionTimer,
    unclean: ElectionTimer,
}

/// The effect of a heartbeat on its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transition {
    Stay,
    Unfence,
    Fence,
    StartShutdown,
    ShutDown,
}

impl ActiveController {
    /// Starts the sessions of all unfenced brokers. The image must contain all records of earlier leaders.
    pub fn new(context: &Context<'_>, cluster_id: &str, uptime_ms: i64) -> ActiveController {
        let settings = context.config.values();
        let preferred_ms = if settings.get(AUTO_LEADER_REBALANCE_ENABLE) {
            settings.get(LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS).saturating_mul(1000)
        } else {
            i64::MAX
        };

        ActiveController {
            cluster_id: cluster_id.to_owned(),
            sessions: Sessions::new(context.image, settings.long(BROKER_SESSION_TIMEOUT_MS), uptime_ms),
            moves: RecentMoves::default(),
            preferred: ElectionTimer::new(preferred_ms, uptime_ms),
            unclean: ElectionTimer::new(settings.get(UNCLEAN_LEADER_ELECTION_INTERVAL_MS), uptime_ms),
        }
    }

    /// Decides a registration. `kraft_version` is the level of the quorum protocol. The response has no error message,
    /// so the reply also contains the refusal for the log.
    pub fn register_broker(
        &mut self,
        context: &Context<'_>,
        request: &BrokerRegistrationRequest,
        kraft_version: i16,
        arrival: Arrival,
    ) -> Decision<(BrokerRegistrationResponse, Option<ApiError>)> {
        let image = context.image;
        let known = context.image.cluster.broker(request.broker_id);
        let is_alive = known.is_some_and(|known| self.sessions.end_ms(known) > arrival.uptime_ms);
        let checked = check_registration(image, &self.cluster_id, request, is_alive)
            .and_then(|()| witness::check_voter(context.config, request, kraft_version))
            .and_then(|()| check_cluster_member(image, request, kraft_version));
        if let Err(refusal) = checked {
            let response = BrokerRegistrationResponse { error_code: refusal.code.code(), ..Default::default() };
            return Decision::unchanged((response, Some(refusal)));
        }

        let is_repeated = known.is_some_and(|known| known.incarnation_id == request.incarnation_id);
        let is_clean = known.is_some_and(|known| clean_epochs(known).contains(&request.previous_broker_epoch));
        let mut records =
            if is_repeated { Vec::new() } else { departures::end_incarnation(context, request, is_clean) };

        let mut record = registration(image, request, arrival.next_offset);
        if is_clean && let Some(known) = known {
            inherit_clean_epochs(&mut record, known);
        }
        let broker_epoch = record.broker_epoch;
        let is_new_witness = witness::is_witness(request) && known.is_none();
        if is_new_witness {
            records.push(witness::feature_record(image.cluster.witnesses().len() + 1));
        }
        records.push(record.into());

        let mut registered = Draft::new(context);
        registered.add(|_| records);
        registered.add(|context| defaults::raised_minimums(context, is_new_witness && !image.cluster.has_witness()));
        registered.add(|context| zones::revise_partitions(context, &image.cluster, request.broker_id));
        let records = registered.finish(()).records;

        self.sessions.forget_unregistered(image);
        let session = self.sessions.of(request.broker_id, broker_epoch);
        session.registration_offset = arrival.last_offset(records.len());
        Decision { records, reply: (BrokerRegistrationResponse { broker_epoch, ..Default::default() }, None) }
    }

    /// Decides a heartbeat. It reads partitions only if it also changes the broker's registration.
    pub fn heartbeat(
        &mut self,
        context: &Context<'_>,
        request: &BrokerHeartbeatRequest,
        connection: HeartbeatConnection,
        arrival: Arrival,
    ) -> Decision<BrokerHeartbeatResponse> {
        let broker = match check_heartbeat(context.image, request) {
            Ok(broker) => broker,
            Err(error) => {
                return Decision::unchanged(BrokerHeartbeatResponse { error_code: error.code(), ..Default::default() });
            }
        };

        self.sessions.renew(broker, request.current_metadata_offset, connection, arrival.uptime_ms);
        let session = self.sessions.of(broker.broker_id, broker.broker_epoch);
        let is_caught_up = request.current_metadata_offset >= session.registration_offset;
        let transition = self.transition(context.image, broker, request, is_caught_up);

        let mut draft = Draft::new(context);
        draft.add(|context| backups::backup_from_file(context, broker.broker_id, arrival.next_offset));
        // The directories come first, so that an unfenced broker does not become the leader in a failed directory.
        draft.add(|context| directory_changes(context, broker, request));
        draft.add(|context| transition.records(context, broker));

        let is_fenced = transition.is_fenced(broker);
        if transition == Transition::StartShutdown {
            let session = self.sessions.of(broker.broker_id, broker.broker_epoch);
            session.shutdown_offset = Some(arrival.last_offset(draft.record_count()));
        }
        let should_shut_down = transition == Transition::ShutDown;
        if should_shut_down {
            self.sessions.end(broker.broker_id);
        }
        draft.finish(BrokerHeartbeatResponse { is_caught_up, is_fenced, should_shut_down, ..Default::default() })
    }

    fn transition(
        &mut self,
        image: &Image,
        broker: &RegisterBrokerRecord,
        request: &BrokerHeartbeatRequest,
        is_caught_up: bool,
    ) -> Transition {
        if broker.in_controlled_shutdown {
            // Clients must be able to learn the new leaders from any other broker before this broker stops.
            let offset = self.sessions.of(broker.broker_id, broker.broker_epoch).shutdown_offset;
            let waits = !broker.fenced && offset.is_some_and(|offset| !self.sessions.all_applied(image, offset));
            return if waits { Transition::Stay } else { Transition::ShutDown };
        }

        // No record can express that all directories are offline.
        let has_failed =
            !broker.log_dirs.is_empty() && broker.log_dirs.iter().all(|id| request.offline_log_dirs.contains(id));
        // A broker with a hanging disk asks for the fence. The last broker can still serve reads from its memory.
        let is_last = || image.cluster.brokers().all(|other| other.fenced || other.broker_id == broker.broker_id);
        let wants_fence = request.want_fence && (broker.fenced || !is_last());

        match (broker.fenced, wants_fence || has_failed, request.want_shut_down) {
            (false, false, true) if departures::leads_followers(image, broker.broker_id) => Transition::StartShutdown,
            (_, _, true) => Transition::ShutDown,
            (false, true, _) => Transition::Fence,
            (true, false, _) if is_caught_up => Transition::Unfence,
            _ => Transition::Stay,
        }
    }

    /// Decides an AlterPartition that [moves leaders](crate::moves_leaders). Each partition has its own result.
    pub fn move_leaders(
        &mut self,
        context: &Context<'_>,
        request: &AlterPartitionRequest,
        uptime_ms: i64,
    ) -> Decision<AlterPartitionResponse> {
        self.moves.decide(context, request, uptime_ms)
    }

    /// Notes that the peer closed or reset a connection.
    /// If it carried the heartbeats of a Yeoul broker, the session ends in 500 ms.
    ///
    /// A new heartbeat continues the session. If several brokers disconnect within a second, their sessions keep the
    /// full timeout.
    pub fn connection_closed(&mut self, connection_id: u64, uptime_ms: i64) {
        self.sessions.connection_closed(connection_id, uptime_ms);
    }

    /// Ends the session of a broker whose process is known to be dead or silent. The next tick fences the broker.
    pub fn broker_died(&mut self, broker_id: i32) {
        self.sessions.end(broker_id);
    }

    /// Ends the session of a disconnected broker if a new process has its listeners and one of its log directories.
    ///
    /// Two processes cannot hold them at once. Without this rule, brokers wait for their old sessions after a power
    /// failure.
    pub fn detect_restart(&mut self, image: &Image, request: &BrokerRegistrationRequest) {
        let Some(known) = image.cluster.broker(request.broker_id) else { return };
        let listeners = request.listeners.iter().map(|listener| (&listener.host, listener.port));
        let is_successor = known.incarnation_id != request.incarnation_id
            && known.end_points.iter().map(|endpoint| (&endpoint.host, endpoint.port)).eq(listeners)
            && request.log_dirs.iter().take(LOG_DIRS_MAX).any(|id| known.log_dirs.contains(id));
        if is_successor && !self.sessions.is_connected(known) {
            self.sessions.end(known.broker_id);
        }
    }

    /// The uptime of the next [`tick`](Self::tick). Zero or another past time means at once.
    pub fn next_tick_ms(&self, image: &Image) -> i64 {
        let session_ms = self.sessions.first_to_end(image).map_or(i64::MAX, |broker| self.sessions.end_ms(broker));
        session_ms.min(self.preferred.due_ms).min(self.unclean.due_ms).max(0)
    }

    /// Fences one broker whose session has ended, and replies with its id.
    /// Otherwise runs the periodic elections that are due.
    pub fn tick(&mut self, context: &Context<'_>, uptime_ms: i64) -> Decision<Option<i32>> {
        let dead = self.sessions.first_to_end(context.image).filter(|broker| self.sessions.end_ms(broker) <= uptime_ms);
        let records = match dead {
            Some(broker) => departures::fence(context, broker),
            None if self.preferred.due_ms <= uptime_ms => {
                let elections = preferred_elections(context).filter(|record| !self.moves.pauses(record, uptime_ms));
                self.preferred.run(elections, uptime_ms)
            }
            None if self.unclean.due_ms <= uptime_ms => self.unclean.run(unclean_elections(context), uptime_ms),
            None => Vec::new(),
        };
        Decision { records, reply: dead.map(|broker| broker.broker_id) }
    }
}

impl Transition {
    fn records(self, context: &Context<'_>, broker: &RegisterBrokerRecord) -> Vec<MetadataRecord> {
        match self {
            Transition::Stay => Vec::new(),
            Transition::Unfence => unfence(context, broker),
            Transition::Fence | Transition::ShutDown => departures::fence(context, broker),
            Transition::StartShutdown => departures::start_shutdown(context, broker),
        }
    }

    fn is_fenced(self, broker: &RegisterBrokerRecord) -> bool {
        match self {
            Transition::Stay => broker.fenced,
            Transition::Unfence | Transition::StartShutdown => false,
            Transition::Fence | Transition::ShutDown => true,
        }
    }
}

fn check_heartbeat<'a>(
    image: &'a Image,
    request: &BrokerHeartbeatRequest,
) -> Result<&'a RegisterBrokerRecord, ErrorCode> {
    let broker = check_epoch(image, request.broker_id, request.broker_epoch).map_err(|refusal| refusal.code)?;
    let longest = request.cordoned_log_dirs.as_ref().map_or(0, Vec::len).max(request.offline_log_dirs.len());
    if longest > LOG_DIRS_MAX { Err(ErrorCode::InvalidRequest) } else { Ok(broker) }
}

fn directory_changes(
    context: &Context<'_>,
    broker: &RegisterBrokerRecord,
    request: &BrokerHeartbeatRequest,
) -> Vec<MetadataRecord> {
    let online: Vec<_> = broker.log_dirs.iter().copied().filter(|id| !request.offline_log_dirs.contains(id)).collect();
    let has_new_failure = !online.is_empty() && online.len() < broker.log_dirs.len();
    let mut records = if has_new_failure { take_offline(context, broker, &online).records } else { Vec::new() };
    if let Some(cordoned) = &request.cordoned_log_dirs {
        records.extend(cordon(context.image, broker, cordoned));
    }
    records
}

#[derive(Clone, Copy, Debug)]
struct ElectionTimer {
    interval_ms: i64,
    due_ms: i64,
}

impl ElectionTimer {
    fn new(interval_ms: i64, uptime_ms: i64) -> ElectionTimer {
        ElectionTimer { interval_ms, due_ms: uptime_ms.saturating_add(interval_ms) }
    }

    fn run(&mut self, elections: impl Iterator<Item = MetadataRecord>, uptime_ms: i64) -> Vec<MetadataRecord> {
        let records: Vec<_> = elections.take(ELECTIONS_MAX).collect();
        let pause_ms = if records.len() == ELECTIONS_MAX { ELECTIONS_PAUSE_MS } else { self.interval_ms };
        self.due_ms = uptime_ms.saturating_add(pause_ms);
        records
    }
}
