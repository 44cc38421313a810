//! The broker's side of registration, heartbeats and controlled shutdown (KIP-631).

use config::BrokerConfig;
use config::keys::broker::{
    BROKER_HEARTBEAT_INTERVAL_MS, CONTROLLED_SHUTDOWN_ENABLE, INITIAL_BROKER_REGISTRATION_TIMEOUT_MS,
};
use metadata::Image;
use protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use protocol::{ErrorCode, Uuid};

/// The pause after a failed request, and between heartbeats that wait for a change.
/// Several attempts fit into the controller's 500 ms.
const RETRY_MS: i64 = 100;

/// The state of a broker process, as in Kafka's metric `BrokerState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// The broker registers and reads the metadata log. It must not lead or follow yet.
    Starting,
    /// The broker has caught up. The shell opens the logs, and then calls [`Lifecycle::recovered`].
    Recovery,
    /// The controller has unfenced the broker. A later fence shows only in the metadata.
    Running,
    /// The broker serves clients until its leaderships have moved.
    PendingControlledShutdown,
    /// The shell closes the listeners and the logs.
    ShuttingDown,
    /// The broker has no registration because of this error. The shell stops the process with a failure.
    Failed(ErrorCode),
}

/// A request for the active controller.
#[derive(Clone, Debug, PartialEq)]
pub enum LifecycleRequest {
    /// The shell passes the response to [`Lifecycle::registration_answered`].
    Registration(BrokerRegistrationRequest),
    /// The shell passes the response to [`Lifecycle::heartbeat_answered`].
    Heartbeat(BrokerHeartbeatRequest),
}

/// Decides when a broker registers and which heartbeats it sends. At most one request is in flight. Times are uptimes.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    state: BrokerState,
    registration: BrokerRegistrationRequest,
    broker_epoch: Option<i64>,
    is_recovered: bool,
    has_hanging_disk: bool,
    lacks_directories: bool,
    follows_heartbeat: bool,
    offline_log_dirs: Vec<Uuid>,
    cordoned_log_dirs: Option<Vec<Uuid>>,
    is_in_flight: bool,
    has_news: bool,
    has_failed_request: bool,
    due_ms: i64,
    register_by_ms: i64,
    interval_ms: i64,
    uses_controlled_shutdown: bool,
}

impl Lifecycle {
    /// Starts a process. Its registration needs a new incarnation id.
    pub fn new(config: &BrokerConfig, registration: BrokerRegistrationRequest, uptime_ms: i64) -> Lifecycle {
        let settings = config.values();
        Lifecycle {
            state: BrokerState::Starting,
            registration,
            broker_epoch: None,
            is_recovered: false,
            has_hanging_disk: false,
            lacks_directories: false,
            follows_heartbeat: false,
            offline_log_dirs: Vec::new(),
            cordoned_log_dirs: None,
            is_in_flight: false,
            has_news: false,
            has_failed_request: false,
            due_ms: uptime_ms,
            register_by_ms: uptime_ms + settings.long(INITIAL_BROKER_REGISTRATION_TIMEOUT_MS),
            interval_ms: settings.long(BROKER_HEARTBEAT_INTERVAL_MS),
            uses_controlled_shutdown: settings.get(CONTROLLED_SHUTDOWN_ENABLE),
        }
    }

    /// The state. Each input can change it.
    pub fn state(&self) -> BrokerState {
        self.state
    }

    /// The epoch of the registration, once the controller has accepted it.
    pub fn broker_epoch(&self) -> Option<i64> {
        self.broker_epoch
    }

    /// The time of the next request. `None` while a request is in flight, and after the last request.
    pub fn next_request_ms(&self) -> Option<i64> {
        let has_ended = matches!(self.state, BrokerState::ShuttingDown | BrokerState::Failed(_));
        if self.is_in_flight || has_ended {
            return None;
        }
        Some(if self.has_news { 0 } else { self.due_ms })
    }

    /// Returns the request that is due. `metadata_offset` is the offset of the last record in the broker's image,
    /// inclusive. The records of an open metadata transaction do not count.
    pub fn next_request(&mut self, metadata_offset: i64, uptime_ms: i64) -> Option<LifecycleRequest> {
        if self.next_request_ms()? > uptime_ms {
            return None;
        }

        self.is_in_flight = true;
        self.has_news = false;

        // A heartbeat follows each repeated registration, so that the session survives if the controller rejects them.
        let repeats = self.lacks_directories && self.follows_heartbeat && self.state == BrokerState::Running;
        let broker_epoch = if repeats { None } else { self.broker_epoch };
        self.follows_heartbeat = broker_epoch.is_some();
        let Some(broker_epoch) = broker_epoch else {
            return Some(LifecycleRequest::Registration(self.registration.clone()));
        };

        Some(LifecycleRequest::Heartbeat(BrokerHeartbeatRequest {
            broker_id: self.registration.broker_id,
            broker_epoch,
            current_metadata_offset: metadata_offset,
            want_fence: !self.is_recovered || self.has_hanging_disk,
            want_shut_down: self.state == BrokerState::PendingControlledShutdown,
            offline_log_dirs: self.offline_log_dirs.clone(),
            cordoned_log_dirs: self.cordoned_log_dirs.clone(),
        }))
    }

    /// Handles the response to a registration. The broker repeats a rejected registration for
    /// `initial.broker.registration.timeout.ms`.
    pub fn registration_answered(&mut self, response: &BrokerRegistrationResponse, uptime_ms: i64) {
        match ErrorCode::from(response.error_code) {
            ErrorCode::None => {
                self.broker_epoch = Some(response.broker_epoch);
                self.succeed(uptime_ms);
            }
            error => self.retry(error, uptime_ms),
        }
    }

    /// Handles the response to a heartbeat. Like Apache Kafka, the broker retries after each error, because the
    /// controller may be stale.
    pub fn heartbeat_answered(&mut self, response: &BrokerHeartbeatResponse, uptime_ms: i64) {
        if response.error_code != ErrorCode::None.code() {
            return self.retry(ErrorCode::from(response.error_code), uptime_ms);
        }

        self.state = match self.state {
            BrokerState::Starting | BrokerState::Recovery if !response.is_fenced => BrokerState::Running,
            BrokerState::Starting if response.is_caught_up => BrokerState::Recovery,
            BrokerState::PendingControlledShutdown if response.should_shut_down => BrokerState::ShuttingDown,
            state => state,
        };
        let waits = matches!(self.state, BrokerState::Starting | BrokerState::PendingControlledShutdown);
        let pause_ms = if waits { RETRY_MS.min(self.interval_ms) } else { self.interval_ms };
        self.succeed(uptime_ms + pause_ms);
    }

    /// The connection closed or could not be opened, a request timed out, or another controller is active.
    ///
    /// The shell must discard the response to a request in flight. The first new attempt is due at once.
    pub fn disconnected(&mut self, uptime_ms: i64) {
        self.retry(ErrorCode::NetworkException, uptime_ms);
    }

    /// The logs are open, so the controller may unfence the broker.
    pub fn recovered(&mut self) {
        self.is_recovered = true;
        self.has_news = true;
    }

    /// The image shows that another broker started its controlled shutdown, or that this broker was registered or
    /// fenced.
    ///
    /// In these cases the controller waits for a heartbeat of this broker.
    pub fn brokers_changed(&mut self) {
        self.has_news = true;
    }

    /// Reads this broker's registration. Below `metadata.version` 3.7-IV2, the controller stores no log directories in
    /// it. After an upgrade, the broker therefore registers again, and keeps its epoch (KIP-858).
    pub fn read_registration(&mut self, image: &Image) {
        let known = image.cluster.broker(self.registration.broker_id);
        self.lacks_directories = image.features.metadata_version().has_directories()
            && known.is_some_and(|known| Some(known.broker_epoch) == self.broker_epoch && known.log_dirs.is_empty());
    }

    /// A log directory is offline. All further heartbeats report it.
    pub fn directory_failed(&mut self, directory: Uuid) {
        if !self.offline_log_dirs.contains(&directory) {
            self.offline_log_dirs.push(directory);
            self.has_news = true;
        }
    }

    /// While a disk hangs, the heartbeats ask the controller to fence this broker.
    pub fn set_hanging_disk(&mut self, hangs: bool) {
        self.has_news |= self.has_hanging_disk != hangs;
        self.has_hanging_disk = hangs;
    }

    /// Sets the directories of `cordoned.log.dirs`. Heartbeats then need version 2.
    pub fn cordon(&mut self, directories: Vec<Uuid>) {
        self.has_news |= self.cordoned_log_dirs.as_ref() != Some(&directories);
        self.cordoned_log_dirs = Some(directories);
    }

    /// Starts the shutdown. It cannot end without a controller, so the shell must limit the wait.
    pub fn shut_down(&mut self) {
        // The controller can have unfenced a recovered broker whose response is still in flight.
        let may_lead = self.is_recovered && self.broker_epoch.is_some();
        self.has_news = true;
        self.state = match self.state {
            BrokerState::ShuttingDown | BrokerState::Failed(_) => self.state,
            _ if may_lead && self.uses_controlled_shutdown => BrokerState::PendingControlledShutdown,
            _ => BrokerState::ShuttingDown,
        };
    }

    fn succeed(&mut self, due_ms: i64) {
        self.is_in_flight = false;
        self.has_failed_request = false;
        self.due_ms = due_ms;
    }

    fn retry(&mut self, error: ErrorCode, uptime_ms: i64) {
        self.due_ms = if self.has_failed_request { uptime_ms + RETRY_MS } else { uptime_ms };
        self.is_in_flight = false;
        self.has_failed_request = true;
        if self.state == BrokerState::Starting && self.broker_epoch.is_none() && uptime_ms >= self.register_by_ms {
            self.state = BrokerState::Failed(error);
        }
    }
}
