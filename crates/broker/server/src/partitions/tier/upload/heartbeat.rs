//! Gives the store its identity, and reads and writes the heartbeat. [`::tier::owner`] has the rules.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use ::tier::owner::{self, Action, Settings, Watch, heartbeat_key, identity_key, predecessors_key};
use config::keys::broker::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS;
use protocol::Uuid;
use protocol::messages::{CommitTierRequest, TierHeartbeat};
use quorum::CommittedImage;
use store::StoreError;
use tokio::time::timeout;

use super::backup::bar_if_behind;
use crate::node::tier_store::TierStore;
use crate::node::{LastSuccess, Node};

const IDENTITY: &str = "A cluster of Yeoul recognizes its store by the name of this file. Do not delete it.\n";

/// Runs until the node stops. Without the feature, it has no timer.
pub(super) async fn run(node: Arc<Node>, success: LastSuccess) {
    let mut published = node.published.clone();
    while let Ok(Some(store_id)) = published.wait_for(|it| id_of(it).is_some()).await.map(|it| id_of(&it)) {
        let Ok(store) = node.tier_store() else { return };
        let mut task = Heartbeats { node: &node, store, store_id, watch: new_watch(&node), success: &success };
        task.follow().await;
        let _ = node.tier_store.rounds.send_replace(Ok(()));
        if let Err(error) = task.release().await {
            tracing::warn!(%error, "the store keeps the identity of this cluster. You can delete it");
        }
    }
}

/// Returns the id that the store has, or will get.
fn id_of(committed: &CommittedImage) -> Option<Uuid> {
    committed.image.tiers.store_id().or(committed.image.tiers.id())
}

fn settings(node: &Node) -> Settings {
    let config = node.config();
    Settings {
        incarnation_id: node.tier_store.incarnation_id,
        interval_ms: config.tier.heartbeat_interval_ms,
        // A controller resigns after 1.5 times this timeout without a majority.
        stale_ms_max: 2 * i64::from(config.get(CONTROLLER_QUORUM_FETCH_TIMEOUT_MS)),
        is_private: config.has_default_store(),
    }
}

fn new_watch(node: &Node) -> Watch {
    Watch::new(settings(node), node.host.random.next_u64().cast_signed())
}

struct Heartbeats<'a> {
    node: &'a Node,
    store: TierStore,
    store_id: Uuid,
    watch: Watch,
    success: &'a LastSuccess,
}

impl Heartbeats<'_> {
    /// Returns when the feature is disabled.
    async fn follow(&mut self) {
        let pause = Duration::from_millis(settings(self.node).pause_ms().unsigned_abs());
        let mut published = self.node.published.clone();
        while id_of(&published.get()) == Some(self.store_id) {
            let recorded = published.get().image.tiers.store_id();
            let result = self.round().await.inspect_err(|_| self.watch.note_failure());
            let previous = self.node.tier_store.rounds.send_replace(result.clone());
            let is_new = |error: &StoreError| !previous.is_err_and(|old| discriminant(&old) == discriminant(error));
            if let Some(error) = result.err().filter(is_new) {
                tracing::error!("tiered storage has failed: {error}");
            }

            let woken = timeout(pause, published.wait_for(|it| it.image.tiers.store_id() != recorded)).await;
            if matches!(woken, Ok(Err(_))) {
                // The node stops, and drops this task.
                std::future::pending::<()>().await;
            }
        }
    }

    /// A later round repeats what the controller has not answered.
    async fn round(&mut self) -> Result<(), StoreError> {
        let image = &self.node.published().image;
        let registered = self.registered();
        if image.tiers.is_barred() {
            self.watch = new_watch(self.node);
            return Err(StoreError::Barred);
        }
        let Some(registered) = registered else {
            self.watch = new_watch(self.node);
            return Ok(());
        };
        if image.tiers.store_id().is_none() {
            return self.identify().await;
        }

        let found = self.store.heartbeat(self.store_id).await?;
        let predecessors = self.store.predecessors(self.store_id).await?;
        if predecessors.contains(&self.node.tier_store.incarnation_id) {
            // The controller rejects this report from a process that has a successor.
            self.record(true).await;
            return Ok(());
        }

        match self.watch.note_read(&found, &registered, self.node.host.clock.uptime_ms()) {
            Action::Wait => self.success.record_if(owner::permits(&found, self.node.tier_store.incarnation_id)),
            Action::Bar => self.record(true).await,
            // A broker that the heartbeat omits would take its own cluster for a copy.
            _ if self.node.catch_up().await.is_err() => {}
            _ if !self.may_replace(&found).await? => return Err(StoreError::Barred),
            // With outdated metadata, a replaced process would take its successor for a predecessor.
            Action::Claim if self.registered().as_ref() != Some(&registered) => {}
            action => {
                self.store.check_identity().await?;
                // The wait for the controller can outdate the decision.
                if self.store.heartbeat(self.store_id).await? == found {
                    if action == Action::Claim {
                        self.store_predecessors(owner::predecessors(&found, &registered, &predecessors)).await?;
                    }
                    self.write(action).await?;
                }
            }
        }
        Ok(())
    }

    /// Each claim needs its own comparison, because the owner can have stored more before it fell silent.
    async fn may_replace(&self, found: &TierHeartbeat) -> Result<bool, StoreError> {
        if !found.incarnation_ids.contains(&self.node.tier_store.incarnation_id) {
            bar_if_behind(self.node).await?;
        }
        Ok(!self.node.published().image.tiers.is_barred())
    }

    /// Returns the incarnation ids of all brokers, if this process is among them.
    fn registered(&self) -> Option<Vec<Uuid>> {
        let ids = Vec::from_iter(self.node.published().image.cluster.brokers().map(|broker| broker.incarnation_id));
        ids.contains(&self.node.tier_store.incarnation_id).then_some(ids)
    }

    /// Only the caretaker stores the identity, so that brokers with different stores notice that.
    async fn identify(&mut self) -> Result<(), StoreError> {
        let node = self.node;
        let is_current = node.catch_up().await.is_ok();
        let image = &node.published().image;
        if !is_current || image.tiers.store_id().is_some() || image.cluster.tier_caretaker() != Some(node.id) {
            return Ok(());
        }

        let key = identity_key(&node.cluster_id, self.store_id);
        match self.store.unchecked.get(&key).await {
            Err(StoreError::NotFound(_)) => {
                let folders = self.store.unchecked.folders(&node.cluster_id).await?;
                if !owner::may_identify(image, &node.cluster_id, &folders) {
                    return Err(StoreError::Unidentified(key));
                }
                // A store without an identity has no owner to wait for.
                self.write(Action::Beat).await?;
                self.store.unchecked.put(&key, IDENTITY.into()).await?;
            }
            found => _ = found?,
        }

        self.record(false).await;
        Ok(())
    }

    async fn write(&mut self, action: Action) -> Result<(), StoreError> {
        let Some(registered) = self.registered() else { return Ok(()) };
        let branch = self.node.published().image.tiers.id_record().branch;
        let heartbeat = TierHeartbeat { branch, ..self.watch.heartbeat(action, registered) };
        self.store
            .unchecked
            .put(&heartbeat_key(&self.node.cluster_id, self.store_id), ::tier::seal(&heartbeat))
            .await?;
        self.watch.note_write(heartbeat, self.node.host.clock.uptime_ms());
        self.success.record();
        Ok(())
    }

    async fn store_predecessors(&self, incarnation_ids: Vec<Uuid>) -> Result<(), StoreError> {
        let sealed = ::tier::seal(&TierHeartbeat { incarnation_ids, ..Default::default() });
        self.store.unchecked.put(&predecessors_key(&self.node.cluster_id, self.store_id), sealed).await
    }

    async fn record(&self, is_barred: bool) {
        let request = CommitTierRequest { store_id: self.store_id, is_barred, ..Default::default() };
        let _ = self.node.commit_tier(request).await;
    }

    /// The owner leaves an empty store, because Apache Kafka rejects the default store's folder.
    async fn release(&self) -> Result<(), StoreError> {
        if !owner::permits(&self.store.heartbeat(self.store_id).await?, self.node.tier_store.incarnation_id) {
            return Ok(());
        }
        let keys = [identity_key, heartbeat_key, predecessors_key].map(|key| key(&self.node.cluster_id, self.store_id));
        self.store.unchecked.delete(&keys).await
    }
}
