//! The shell of this broker's lifecycle: registration, heartbeats and controlled shutdown.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use controller::{BrokerState, Lifecycle, LifecycleRequest};
use metadata::Image;
use protocol::ErrorCode;
use protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use quorum::CommittedImage;
use tasks::watch;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::heartbeat_channel::{HeartbeatChannel, LifecycleResponse};
use super::{Incarnation, Membership, health, sleep_until, voters};
use crate::log_dirs::directories::Directories;
use crate::meters::LogLimiter;
use crate::node::{Node, Phase};

/// The time for a controlled shutdown. The controller waits for all other brokers, so a silent broker can delay it by 9
/// s.
const SHUTDOWN_MAX: Duration = Duration::from_secs(12);
/// The time in which a stopping broker applies its own fence. It can then name the new leaders in its last responses.
const LAST_METADATA_MAX: Duration = Duration::from_millis(500);
/// Requests fail during each election, so only longer failures are worth a warning.
const QUIET_FAILURE_MS: i64 = 2_000;

/// Controls the job that sends the heartbeats.
pub(crate) struct Heartbeats {
    shutdown: Arc<Notify>,
    /// Closes when the job ends.
    epoch: watch::Receiver<Option<i64>>,
}

impl Heartbeats {
    /// Registers the broker unless it has an epoch, and then keeps its session alive.
    pub(crate) fn start(
        node: &Arc<Node>,
        membership: &Arc<Membership>,
        directories: &Arc<Directories>,
        registration: BrokerRegistrationRequest,
    ) -> Heartbeats {
        let (epoch_sender, epoch) = watch::channel(None);
        let shutdown = Arc::new(Notify::new());
        let mut shell = LifecycleShell {
            lifecycle: Lifecycle::new(&node.config(), registration, node.host.clock.uptime_ms()),
            channel: HeartbeatChannel::new(Arc::clone(node), Arc::clone(membership)),
            published: node.published.clone(),
            known: Arc::default(),
            node: Arc::clone(node),
            membership: Arc::clone(membership),
            directories: Arc::clone(directories),
            shutdown: Arc::clone(&shutdown),
            epoch: epoch_sender,
            failing_since_ms: None,
            warnings: LogLimiter::each_minute(),
        };

        if node.epoch() >= 0 {
            shell.registration_answered(&BrokerRegistrationResponse {
                broker_epoch: node.epoch(),
                ..Default::default()
            });
        }
        node.scheduler.spawn("heartbeats", Phase::Heartbeats, shell.run());
        Heartbeats { shutdown, epoch }
    }

    /// Waits until the broker has its epoch, and has applied the metadata that unfences it.
    pub(crate) async fn unfenced(&self, node: &Node, incarnation: Incarnation) {
        let _ = self.epoch.clone().wait_for(Option::is_some).await;
        let _ = node.published.clone().wait_for(|published| incarnation.is_unfenced(&published.image)).await;
    }

    /// Asks the controller to move the leaderships of this broker, and waits for a limited time.
    pub(crate) async fn shut_down(mut self, node: &Node) {
        self.shutdown.notify_one();
        let reason = tokio::select! {
            biased;
            _ = self.epoch.wait_for(|_| false) => return,
            _ = node.quorum.ended() => "this node cannot read the metadata",
            () = voters::majority_unreachable(node) => "a majority of the controllers does not run or is unreachable",
            () = sleep(SHUTDOWN_MAX) => "the active controller did not confirm it in time",
        };
        tracing::info!("the broker stops without a controlled shutdown, because {reason}");
    }
}

struct LifecycleShell {
    node: Arc<Node>,
    membership: Arc<Membership>,
    directories: Arc<Directories>,
    lifecycle: Lifecycle,
    channel: HeartbeatChannel,
    published: watch::Receiver<Arc<CommittedImage>>,
    /// The last image that the lifecycle knows.
    known: Arc<CommittedImage>,
    shutdown: Arc<Notify>,
    epoch: watch::Sender<Option<i64>>,
    failing_since_ms: Option<i64>,
    warnings: LogLimiter,
}

impl LifecycleShell {
    async fn run(mut self) {
        while self.lifecycle.next_request_ms().is_some() {
            let published = self.published.get();
            if self.is_registered(&self.known.image) && !self.is_registered(&published.image) {
                return self.registration_lost(&published.image);
            }
            self.read_metadata(published);
            self.read_directories();
            match self.lifecycle.next_request(self.known.offset - 1, self.uptime_ms()) {
                Some(request) => self.send(request).await,
                None => self.wait().await,
            }
        }
        self.finish().await;
    }

    fn uptime_ms(&self) -> i64 {
        self.node.host.clock.uptime_ms()
    }

    fn is_registered(&self, image: &Image) -> bool {
        self.membership.incarnation.registration(image).is_some()
    }

    fn read_metadata(&mut self, published: Arc<CommittedImage>) {
        let before = &self.known.image;
        let after = &published.image;
        // The publisher has opened the logs and stored the epoch before it publishes the registration.
        if self.is_registered(after) && !self.is_registered(before) {
            self.lifecycle.recovered();
        }
        self.lifecycle.read_registration(after);
        if !broker_states(before).eq(broker_states(after)) {
            self.lifecycle.brokers_changed();
        }

        let incarnation = self.membership.incarnation;
        if incarnation.is_unfenced(before)
            && !incarnation.is_unfenced(after)
            && self.lifecycle.state() == BrokerState::Running
            && !self.node.health.has_hanging_disk.get()
        {
            tracing::warn!("the controller has fenced this broker, because its heartbeats did not arrive in time");
        }
        self.known = published;
    }

    fn read_directories(&mut self) {
        let directories = &self.directories;
        let failed = directories.opened().filter(|opened| opened.dir.failure().is_some());
        for opened in failed {
            self.lifecycle.directory_failed(opened.id);
        }
        self.lifecycle.set_hanging_disk(self.node.health.has_hanging_disk.get());
        self.lifecycle.cordon(directories.ids_of(&self.node.config().logs.cordoned_dirs));
    }

    async fn wait(&mut self) {
        tokio::select! {
            biased;
            () = self.shutdown.notified() => self.lifecycle.shut_down(),
            () = self.channel.disconnected() => self.lifecycle.disconnected(self.uptime_ms()),
            () = self.membership.directories_changed.notified() => {}
            Ok(()) = self.published.changed() => {}
            () = sleep_until(&self.node, self.lifecycle.next_request_ms().unwrap_or(0)) => {}
        }
    }

    async fn send(&mut self, request: LifecycleRequest) {
        match self.channel.send(request).await {
            Ok(LifecycleResponse::Registration(response)) => self.registration_answered(&response),
            Ok(LifecycleResponse::Heartbeat(response)) => {
                self.lifecycle.heartbeat_answered(&response, self.uptime_ms());
                self.note_result(response.error_code.into());
                if response.error_code == ErrorCode::None.code() {
                    // The controller in this process says nothing about the network.
                    if !(health::is_replaced_early(&self.node) && self.node.is_active_controller()) {
                        self.node.health.note_contact(self.uptime_ms());
                    }
                    self.node.health.heartbeat.set(self.uptime_ms());
                    self.node.health.is_fenced.set(response.is_fenced);
                }
            }
            Err(reason) => {
                self.lifecycle.disconnected(self.uptime_ms());
                self.note_failure(&reason);
            }
        }
    }

    fn registration_answered(&mut self, response: &BrokerRegistrationResponse) {
        self.lifecycle.registration_answered(response, self.uptime_ms());
        self.note_result(response.error_code.into());
        if response.error_code == ErrorCode::None.code()
            && let Some(epoch) = self.lifecycle.broker_epoch()
        {
            self.node.epoch.store(epoch, Ordering::Release);
            self.epoch.send_replace(Some(epoch));
            tracing::info!(broker = self.node.id, epoch, cluster = %self.node.cluster_id, "registered");
        }
    }

    fn note_result(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::None => self.failing_since_ms = None,
            error => self.note_failure(&explain(error)),
        }
    }

    fn note_failure(&mut self, reason: &str) {
        let uptime_ms = self.uptime_ms();
        let is_lasting = uptime_ms - *self.failing_since_ms.get_or_insert(uptime_ms) >= QUIET_FAILURE_MS;
        if is_lasting && self.warnings.admit(self.node.host.clock.monotonic()).is_some() {
            let request = if self.lifecycle.broker_epoch().is_some() { "heartbeat" } else { "registration" };
            tracing::warn!(reason, "the {request} of this broker fails; retrying");
        }
    }

    /// An unregistered broker continues to run, as in Apache Kafka.
    /// A service manager would otherwise restart and so register it.
    fn registration_lost(&self, image: &Image) {
        let id = self.node.id;
        match image.cluster.broker(id) {
            Some(_) => self
                .membership
                .fail(format!("another process has registered as broker {id}: give each node its own node.id")),
            None => {
                tracing::error!("an operator has unregistered this broker: stop it, or restart it to register it again")
            }
        }
    }

    async fn finish(mut self) {
        let membership = &self.membership;
        if let BrokerState::Failed(error) = self.lifecycle.state() {
            return membership.fail(format!(
                "the broker could not register within initial.broker.registration.timeout.ms: {}",
                explain(error)
            ));
        }
        let fenced = self.published.wait_for(|published| !membership.incarnation.is_unfenced(&published.image));
        let _ = timeout(LAST_METADATA_MAX, fenced).await;
    }
}

fn broker_states(image: &Image) -> impl Iterator<Item = (i64, bool, bool)> {
    image
        .cluster
        .brokers_and_witness()
        .map(|broker| (broker.broker_epoch, broker.fenced, broker.in_controlled_shutdown))
}

fn explain(error: ErrorCode) -> String {
    let advice = match error {
        ErrorCode::DuplicateBrokerRegistration => {
            "after a restart, a controller of Apache Kafka waits for broker.session.timeout.ms; if this lasts longer, \
             another running broker has this node.id: give each node its own node.id"
        }
        ErrorCode::UnsupportedVersion => "the cluster uses a feature level that this version does not support",
        ErrorCode::NetworkException | ErrorCode::NotController => "check that a majority of the controllers runs",
        ErrorCode::InvalidRegistration => "the log of the active controller names the reason",
        error => error.message(),
    };
    format!("{} ({advice})", error.name())
}
