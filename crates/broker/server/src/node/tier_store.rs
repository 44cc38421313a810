//! The store of the tiered topics, behind the checks of its [identity and its owner](tier::owner).

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::try_join;
use protocol::Uuid;
use protocol::messages::TierHeartbeat;
use quorum::CommittedImage;
use store::{ListedObject, Store, StoreError, Upload};
use tasks::watch;
use tier::owner::{heartbeat_key, identity_key, permits, predecessors_key};

use super::Node;

/// What all users of the store share.
pub(crate) struct StoreState {
    objects: OnceLock<Arc<dyn Store>>,
    pub(crate) incarnation_id: Uuid,
    /// The result of the last round of the heartbeat's task.
    pub(crate) rounds: watch::Sender<Result<(), StoreError>>,
}

impl StoreState {
    /// `objects` replace the store of the settings.
    pub(crate) fn new(objects: Option<Arc<dyn Store>>, incarnation_id: Uuid) -> StoreState {
        StoreState {
            objects: objects.map(Into::into).unwrap_or_default(),
            incarnation_id,
            rounds: watch::channel(Ok(())).0,
        }
    }

    pub(crate) fn is_versioned(&self) -> bool {
        self.objects.get().is_some_and(|store| store.is_versioned())
    }
}

impl Node {
    /// Returns an error if the cluster has tiered topics, but the settings of this broker name no usable store.
    pub(crate) fn missing_tier_store(&self) -> Option<StoreError> {
        let has_topics = self.published().image.tiers.topics().next().is_some();
        if !has_topics || !self.config().node.roles.broker || self.is_witness() {
            return None;
        }
        self.tier_store().err()
    }

    /// Returns the store at `rsm.config.url`, without a request to it.
    /// The start opens a bucket, and the first use a directory.
    pub(crate) fn tier_store(&self) -> Result<TierStore, StoreError> {
        Ok(TierStore {
            unchecked: self.open_store()?,
            cluster_id: self.cluster_id.clone(),
            incarnation_id: self.tier_store.incarnation_id,
            published: self.published.clone(),
            rounds: self.tier_store.rounds.subscribe(),
        })
    }

    fn open_store(&self) -> Result<Arc<dyn Store>, StoreError> {
        if let Some(store) = self.tier_store.objects.get() {
            return Ok(Arc::clone(store));
        }
        let config = self.config();
        let unset = "this node has none. Set `remote.log.storage.system.enable=true` and `rsm.config.url`";
        let url = config.tier.url.as_ref().ok_or_else(|| StoreError::Invalid(unset.into()))?;
        let store = store::open(url, &config.tier.options)?;
        Ok(Arc::clone(self.tier_store.objects.get_or_init(|| store)))
    }
}

/// Has the calls of a [`Store`]. A listing, a missing object and a change count only with the identity.
/// Only changes wait for the ownership.
pub(crate) struct TierStore {
    /// Only for the objects that decide the identity and the owner.
    pub(crate) unchecked: Arc<dyn Store>,
    cluster_id: String,
    incarnation_id: Uuid,
    published: watch::Receiver<Arc<CommittedImage>>,
    rounds: watch::Receiver<Result<(), StoreError>>,
}

impl TierStore {
    pub(crate) async fn get(&self, key: &str) -> Result<Bytes, StoreError> {
        self.read(|| self.unchecked.get(key)).await
    }

    pub(crate) async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.read(|| self.unchecked.get_range(key, range.clone())).await
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        self.identified(self.unchecked.list(prefix)).await
    }

    pub(crate) async fn files(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        self.identified(self.unchecked.files(prefix)).await
    }

    pub(crate) async fn folders(&self, prefix: &str) -> Result<Vec<String>, StoreError> {
        self.identified(self.unchecked.folders(prefix)).await
    }

    pub(crate) async fn put(&self, key: &str, content: Bytes) -> Result<(), StoreError> {
        self.change(self.unchecked.put(key, content)).await
    }

    pub(crate) async fn put_parts(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        self.change(self.unchecked.put_parts(key, parts)).await
    }

    /// End it with [`finish`](TierStore::finish).
    pub(crate) async fn upload(&self, key: &str) -> Result<Box<dyn Upload>, StoreError> {
        self.await_ownership().await?;
        self.unchecked.upload(key).await
    }

    pub(crate) async fn finish(&self, upload: Box<dyn Upload>) -> Result<(), StoreError> {
        upload.finish().await?;
        self.check_identity().await
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        if keys.is_empty() { Ok(()) } else { self.change(self.unchecked.delete(keys)).await }
    }

    pub(crate) async fn keeps_versions(&self) -> Result<bool, StoreError> {
        self.change(self.unchecked.keeps_versions()).await
    }

    /// Returns the default if the heartbeat is missing or damaged.
    pub(crate) async fn heartbeat(&self, store_id: Uuid) -> Result<TierHeartbeat, StoreError> {
        match self.get(&heartbeat_key(&self.cluster_id, store_id)).await {
            Err(StoreError::NotFound(_)) => Ok(TierHeartbeat::default()),
            found => Ok(tier::unseal(found?).unwrap_or_default()),
        }
    }

    /// Returns no ids if the list is missing or damaged. Does not check the identity.
    pub(crate) async fn predecessors(&self, store_id: Uuid) -> Result<Vec<Uuid>, StoreError> {
        match self.unchecked.get(&predecessors_key(&self.cluster_id, store_id)).await {
            Err(StoreError::NotFound(_)) => Ok(Vec::new()),
            found => Ok(tier::unseal(found?).map(|it: TierHeartbeat| it.incarnation_ids).unwrap_or_default()),
        }
    }

    /// Whether a claim has taken this process for ended.
    pub(crate) async fn is_displaced(&self) -> Result<bool, StoreError> {
        let store_id = self.await_id().await?;
        Ok(self.identified(self.predecessors(store_id)).await?.contains(&self.incarnation_id))
    }

    /// Waits until this broker may change the store.
    /// It asks the store each time, because a copy can have claimed it during a pause.
    pub(crate) async fn await_ownership(&self) -> Result<(), StoreError> {
        let mut rounds = self.rounds.clone();
        while !self.published.get().image.tiers.is_barred() {
            let store_id = self.await_id().await?;
            let ((), heartbeat) = try_join(self.check_identity(), self.heartbeat(store_id)).await?;
            if permits(&heartbeat, self.incarnation_id) {
                return Ok(());
            }
            next_round(&mut rounds).await?;
        }
        Err(StoreError::Barred)
    }

    pub(crate) async fn check_identity(&self) -> Result<(), StoreError> {
        let key = identity_key(&self.cluster_id, self.await_id().await?);
        match self.unchecked.get(&key).await {
            Err(StoreError::NotFound(_)) => Err(StoreError::Unidentified(key)),
            found => found.map(drop),
        }
    }

    pub(crate) async fn await_id(&self) -> Result<Uuid, StoreError> {
        let mut rounds = self.rounds.clone();
        loop {
            let published = self.published.get();
            published.image.tiers.id().ok_or_else(|| StoreError::Invalid("the cluster has no tier".into()))?;
            match published.image.tiers.store_id() {
                Some(store_id) => return Ok(store_id),
                None => next_round(&mut rounds).await?,
            }
        }
    }

    async fn read<F: Future<Output = Result<Bytes, StoreError>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<Bytes, StoreError> {
        let has_id = self.published.get().image.tiers.store_id().is_some();
        match call().await {
            Err(StoreError::NotFound(_)) if has_id => self.identified(call()).await,
            found => found,
        }
    }

    /// Checks twice, because a volume can appear just after the call, or vanish just before it.
    async fn identified<T>(&self, call: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
        self.check_identity().await?;
        let result = call.await;
        self.check_identity().await.and(result)
    }

    async fn change<T>(&self, call: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
        self.await_ownership().await?;
        let changed = call.await?;
        self.check_identity().await.map(|()| changed)
    }
}

async fn next_round(rounds: &mut watch::Receiver<Result<(), StoreError>>) -> Result<(), StoreError> {
    rounds.changed().await.map_err(|_| StoreError::Invalid("the broker is stopping".into()))?;
    rounds.get()
}
