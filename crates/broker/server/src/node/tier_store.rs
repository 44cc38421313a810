//! The store of the tiered topics.

use std::sync::Arc;

use store::{Store, StoreError};

use super::Node;

impl Node {
    /// Returns an error if the cluster has tiered topics, but the settings of this broker name no usable store.
    pub(crate) fn missing_tier_store(&self) -> Option<StoreError> {
        self.published()
            .image
            .tiers
            .topics()
            .next()
            .filter(|_| self.config().node.roles.broker && !self.is_witness())?;
        self.tier_store().err()
    }

    /// Returns the store at `rsm.config.url`, without a request to it. The first use opens it, so no start depends on it.
    pub(crate) fn tier_store(&self) -> Result<Arc<dyn Store>, StoreError> {
        if let Some(store) = self.tier_store.get() {
            return Ok(Arc::clone(store));
        }
        let config = self.config();
        let unset = "this node has none. Set `remote.log.storage.system.enable=true` and `rsm.config.url`";
        let url = config.tier.url.as_ref().ok_or_else(|| StoreError::Invalid(unset.into()))?;
        let store = store::open(url, &config.tier.options)?;
        Ok(Arc::clone(self.tier_store.get_or_init(|| store)))
    }
}
