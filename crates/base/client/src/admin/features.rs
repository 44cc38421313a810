//! Feature levels (KIP-584).

use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;

use crate::cluster::{Cluster, millis};
use crate::error::{ClientError, check};

/// A feature: the levels that the node supports, and the finalized level of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedFeature {
    /// Its name.
    pub name: String,
    /// The lowest level that the node supports.
    pub min: i16,
    /// The highest level that the node supports.
    pub max: i16,
    /// The finalized level of the cluster; 0 if the feature is disabled.
    pub level: i16,
}

/// The features of a cluster at one epoch of its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribedFeatures {
    /// The features, by name.
    pub features: Vec<DescribedFeature>,
    /// The metadata epoch. `None` if the node does not report it.
    pub epoch: Option<i64>,
}

/// The direction of a level change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeType {
    /// Only higher levels.
    Upgrade,
    /// Lower levels, if no metadata is lost.
    SafeDowngrade,
    /// Lower levels, even if metadata is lost.
    UnsafeDowngrade,
}

impl Cluster {
    /// Returns the features that a node supports and their levels in the cluster.
    ///
    /// # Errors
    /// Only if no node responds. It needs no permission.
    pub async fn describe_features(&mut self) -> Result<DescribedFeatures, ClientError> {
        let versions = self.any_api_versions().await?;

        let level = |name: &str| {
            let agreed = versions.finalized_features.iter().find(|feature| feature.name == name);
            agreed.map_or(0, |feature| feature.max_version_level)
        };
        let mut features: Vec<DescribedFeature> = versions
            .supported_features
            .iter()
            .map(|supported| DescribedFeature {
                name: supported.name.clone(),
                min: supported.min_version,
                max: supported.max_version,
                level: level(&supported.name),
            })
            .collect();
        features.sort_by(|a, b| a.name.cmp(&b.name));

        let epoch = Some(versions.finalized_features_epoch).filter(|epoch| *epoch >= 0);
        Ok(DescribedFeatures { features, epoch })
    }

    /// Changes all of these levels or none. With `validate_only` it changes none.
    ///
    /// # Errors
    /// INVALID_UPDATE_VERSION if a node does not support a level, or `direction` does not allow the change.
    pub async fn update_features(
        &mut self,
        levels: &[(String, i16)],
        direction: UpgradeType,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        // Version 0 has one flag that allows a downgrade.
        let is_old = self.any_connection().await?.version::<UpdateFeaturesRequest>(i16::MAX)? == 0;
        let upgrade_type = match direction {
            UpgradeType::SafeDowngrade if !is_old => 2,
            UpgradeType::UnsafeDowngrade if !is_old => 3,
            _ => 1,
        };

        let update = |(feature, level): &(String, i16)| FeatureUpdateKey {
            feature: feature.clone(),
            max_version_level: *level,
            allow_downgrade: is_old && direction != UpgradeType::Upgrade,
            upgrade_type,
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: millis(self.options().request_timeout),
            feature_updates: levels.iter().map(update).collect(),
            validate_only,
        };

        let response = self.call_controller(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        for result in &response.results {
            check(result.error_code, result.error_message.as_deref())?;
        }
        Ok(())
    }
}
