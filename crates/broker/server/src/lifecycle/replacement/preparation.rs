//! Prepares the log directories of a replacement.
//!
//! A static quorum cannot distinguish a new disk from the lost disk. A voter with an empty log could therefore elect a
//! leader that lacks committed records. So the node first copies the metadata log without a node id, and formats last.
//! Until then, it cannot start as a voter.

use std::sync::Arc;
use std::time::Duration;

use client::{ClientOptions, Security};
use config::BrokerConfig;
use futures::future::{BoxFuture, join_all};
use host::Host;
use metadata::Delta;
use net::Sockets;
use protocol::Uuid;
use quorum::{
    Address, CommittedImage, Formatting, MetadataListener, Quorum, QuorumNetwork, QuorumSettings, VerifyError,
};
use storage::files::names;
use storage::{LogDir, LogDirOptions};
use tokio::time::Instant;

use super::rules::{self, Obstacle};
use super::{REQUEST_TIMEOUT, RETRY, Replacement, survey};
use crate::lifecycle::ServerOptions;
use crate::log_dirs::log_settings;
use crate::membership::voters::{cluster_at, cluster_id_at};
use crate::node::StartError;
use crate::node::memory::MemoryShares;
use crate::node::outgoing::{Outgoing, Route};
use crate::security::preflight::check_protections;

/// The time in which the other controllers must show a working majority. An election takes much less.
const QUORUM_WAIT_MAX: Duration = Duration::from_secs(20);
/// The leader does not count the fetches of this node id.
const NO_NODE: i32 = -1;

/// Makes the checks of a replacement for a node that formats its empty directories itself, and then formats them.
/// Does nothing if no other controller leads this cluster, as before its first start.
///
/// # Errors
/// If the node id is in use, or only the lost disks had all records of a partition.
pub fn check_empty_node<'a>(
    host: &'a Host,
    sockets: &'a Arc<dyn Sockets>,
    config: &'a BrokerConfig,
    cluster_id: &'a str,
    replacement: Replacement,
) -> BoxFuture<'a, Result<(), StartError>> {
    Box::pin(async move {
        let security = Outgoing::new(config).map_err(StartError::Join)?.security(Route::Controller);
        let options = &ServerOptions::default();
        let preparation = Preparation { host, sockets, security, config, options, replacement };

        let servers = preparation.network().servers_to_ask(&QuorumSettings::of(config, Uuid::ZERO));
        if preparation.find_leader(&servers, cluster_id).await.is_err() {
            return Ok(());
        }
        tracing::info!("the cluster runs already, so this empty node may replace one that has lost its disk");
        preparation.run().await
    })
}

/// The resources of a node before its start.
pub(crate) struct Preparation<'a> {
    pub(crate) host: &'a Host,
    pub(crate) sockets: &'a Arc<dyn Sockets>,
    /// For the connections to controllers.
    pub(crate) security: Security,
    pub(crate) config: &'a BrokerConfig,
    pub(crate) options: &'a ServerOptions,
    pub(crate) replacement: Replacement,
}

impl Preparation<'_> {
    /// Formats the new log directories if the replacement is safe. Does nothing if all directories are formatted.
    pub(crate) async fn run(&self) -> Result<(), StartError> {
        let node = &self.config.node;
        let loaded = quorum::load_directories(self.host, &node.log_dirs, &node.metadata_log_dir, node.id);
        if !matches!(loaded, Err(VerifyError::NotFormatted(_))) {
            return Ok(());
        }

        self.config.check_names_log_dirs()?;
        let network = self.find_cluster().await?;
        let formatting = Formatting::of(self.config, network.cluster_id.clone());
        let remaining = formatting.formatted_directory_ids(self.host)?;
        tracing::info!(cluster = network.cluster_id, "replacing node {}: copying the metadata log", node.id);
        let copy = node.metadata_log_dir.join(names::METADATA_DIR);
        let is_new = !self.host.disk.exists(&copy);

        let copied = self.copy_metadata(network, &remaining).await;
        // After a storage error, another process may hold the lock of the directory.
        if copied.is_err() && is_new && !matches!(copied, Err(StartError::Storage(_))) {
            // The operator may format this directory for another cluster next.
            let _ = self.host.disk.remove_dir_all(&copy);
        }
        copied?;

        // Only a formatted node can vote, so this comes after the copy.
        quorum::format(self.host, &formatting, true).map_err(|error| self.refusal(&error))?;
        tracing::info!("replacing node {}: formatted the new log directories", node.id);
        Ok(())
    }

    /// Sets an unusable metadata log aside, if another controller leads the cluster. The partitions stay. The node then
    /// starts as a recovering voter.
    pub(crate) async fn set_metadata_log_aside(&self, reason: &StartError) -> Result<(), StartError> {
        let node = &self.config.node;
        tracing::warn!(%reason, "replacing node {}: looking for an active controller, to copy its metadata log", node.id);
        let loaded = quorum::load_directories(self.host, &node.log_dirs, &node.metadata_log_dir, node.id)?;
        let cluster_id = loaded.directories.into_iter().next().map(|first| first.cluster_id).unwrap_or_default();
        let servers = self.network().servers_to_ask(&QuorumSettings::of(self.config, Uuid::ZERO));
        self.retry(|| self.find_leader(&servers, &cluster_id)).await?;

        let options = LogDirOptions { sets_metadata_log_aside: true, ..self.log_dir_options() };
        storage::recover(self.host.clone(), &node.metadata_log_dir, options)?;
        Ok(())
    }

    async fn find_leader(&self, servers: &[Address], cluster_id: &str) -> Result<(), Obstacle> {
        let clusters = join_all(servers.iter().map(|address| cluster_at(address, self.client_options()))).await;
        let mut leaders = clusters.iter().flatten().filter(|it| it.cluster_id == cluster_id).map(|it| it.controller_id);
        if leaders.any(|id| id >= 0 && id != self.config.node.id) { Ok(()) } else { Err(Obstacle::NoLeader) }
    }

    fn network(&self) -> QuorumNetwork {
        QuorumNetwork::of(self.config, String::new(), Arc::clone(self.sockets), self.security.clone())
    }

    fn log_dir_options(&self) -> LogDirOptions {
        let memory = MemoryShares::of(host::memory_bytes());
        log_settings::of_directory(self.config, &self.options.log_dirs, memory)
    }

    /// Learns the cluster id from the other controllers.
    async fn find_cluster(&self) -> Result<QuorumNetwork, StartError> {
        let network = self.network();
        let bootstrap_servers = network.servers_to_ask(&QuorumSettings::of(self.config, Uuid::ZERO));
        let cluster_id = self.retry(|| self.cluster_id(&bootstrap_servers)).await?;
        Ok(QuorumNetwork { cluster_id, bootstrap_servers, endpoints: Vec::new(), ..network })
    }

    async fn cluster_id(&self, servers: &[Address]) -> Result<String, Obstacle> {
        let ids = join_all(servers.iter().map(|address| cluster_id_at(address, self.client_options()))).await;
        let mut ids = ids.into_iter().flatten();
        let first = ids.next().ok_or(Obstacle::NoLeader)?;
        if ids.all(|id| id == first) { Ok(first) } else { Err(Obstacle::SeveralClusters) }
    }

    async fn copy_metadata(&self, network: QuorumNetwork, remaining: &[Uuid]) -> Result<(), StartError> {
        let (log_dir, _) = LogDir::open(self.host.clone(), &self.config.node.metadata_log_dir, self.log_dir_options())?;
        let observed = self.observe(Arc::clone(&log_dir), network, remaining).await;
        tasks::spawn_blocking(move || log_dir.close()).await.map_err(|error| self.refusal(&error))??;
        observed
    }

    /// Follows the quorum until the rules allow or forbid the replacement.
    async fn observe(
        &self,
        log_dir: Arc<LogDir>,
        network: QuorumNetwork,
        remaining: &[Uuid],
    ) -> Result<(), StartError> {
        let settings =
            QuorumSettings { node_id: NO_NODE, voters: Vec::new(), ..QuorumSettings::of(self.config, Uuid::ZERO) };
        let quorum =
            Quorum::join(self.host.clone(), log_dir, settings, network, |records| records, Arc::new(Unpublished))
                .await?;

        let checked = tokio::select! {
            biased;
            error = quorum.ended() => Err(error.into()),
            checked = self.retry(|| self.check(&quorum, remaining)) => checked,
        };
        let copy = quorum.image();
        quorum.stop().await;
        checked?;
        Ok(check_protections(self.config, &copy.image)?)
    }

    async fn check(&self, quorum: &Quorum, remaining: &[Uuid]) -> Result<(), Obstacle> {
        let survey = survey(quorum, self.config, &self.client_options()).await?;
        let node_id = self.config.node.id;
        let copy = quorum.image();
        survey.check_vacancy(node_id, None)?;
        match survey.check_copy(node_id, &copy) {
            // Without --replace, the node can also be new.
            Err(Obstacle::UnknownNode) if self.options.replacement.is_none() => return Ok(()),
            checked => checked?,
        }
        if self.replacement.accepts_data_loss { Ok(()) } else { rules::check_records(&copy.image, node_id, remaining) }
    }

    /// Repeats an attempt while its obstacle can end by itself.
    async fn retry<T, F: Future<Output = Result<T, Obstacle>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StartError> {
        let mut deadline = Instant::now() + QUORUM_WAIT_MAX;
        loop {
            let result = tokio::select! {
                biased;
                () = self.options.interrupt.notified() => return Err(StartError::Interrupted),
                result = attempt() => result,
            };
            match result {
                Err(Obstacle::NoLeader | Obstacle::NoMajority | Obstacle::AtWitness(_))
                    if Instant::now() < deadline =>
                {
                    RETRY.wait().await
                }
                Err(obstacle @ (Obstacle::Copying | Obstacle::Unfenced)) => {
                    self.report_wait(&obstacle);
                    deadline = Instant::now() + QUORUM_WAIT_MAX;
                }
                result => return result.map_err(|obstacle| self.refusal(&obstacle)),
            }
        }
    }

    fn report_wait(&self, obstacle: &Obstacle) {
        let status = format!("replacing node {}: waiting, because {obstacle}", self.config.node.id);
        tracing::info!("{status}");
        if let Some(report) = self.options.on_wait {
            report(&status);
        }
    }

    fn refusal(&self, reason: &dyn std::fmt::Display) -> StartError {
        StartError::Join(format!("cannot replace node {}: {reason}", self.config.node.id))
    }

    fn client_options(&self) -> ClientOptions {
        let sockets = Arc::clone(self.sockets);
        ClientOptions {
            sockets,
            security: self.security.clone(),
            connect_timeout: REQUEST_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            ..Default::default()
        }
    }
}

/// Ignores the metadata, because the node has no partitions yet.
struct Unpublished;

impl MetadataListener for Unpublished {
    fn loaded(&self, _: &Arc<CommittedImage>) {}

    fn committed(&self, _: &Arc<CommittedImage>, _: Delta) {}
}
