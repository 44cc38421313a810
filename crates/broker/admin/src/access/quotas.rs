//! Sets and removes the quotas of a user, a client id or an address (KIP-546).

use std::collections::BTreeMap;

use client::{Cluster, QuotaEntity, QuotaEntityType, QuotaMatch};
use thiserror::Error;

use super::{Failure, Refusal, UnknownUser, check_unchanged};

const CLIENT_KEYS: &[&str] =
    &["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const ADDRESS_KEYS: &[&str] = &["connection_creation_rate"];
/// Below this rate, a consumer cannot pass a batch of 1 MB.
const CONSUMER_BYTE_RATE_MIN: f64 = 105_000.0;

/// New limits by key. `None` removes a limit.
pub type Values = [(String, Option<f64>)];

/// Why new limits can have another effect than the author wants.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Warning {
    #[error("This quota can also slow your own clients. Super users are not exempt.")]
    SlowsAuthor,
    #[error("This name probably matches no client. A quota needs an exact name, without `User:`.")]
    MistakenName,
    #[error("{0}")]
    UnknownUser(UnknownUser),
    #[error("Below 105 kB/s, a consumer cannot pass a batch of 1 MB.")]
    LowRate,
}

/// The change of an entity's limits. Its other limits remain.
pub struct Plan {
    entity: QuotaEntity,
    /// The new limits.
    pub values: Vec<(String, Option<f64>)>,
    /// The present limits with these keys.
    pub present: BTreeMap<String, f64>,
    /// Empty if the plan only removes limits.
    pub warnings: Vec<Warning>,
}

/// Returns the keys of the limits of an address, or of any other entity.
pub fn keys(is_address: bool) -> &'static [&'static str] {
    if is_address { ADDRESS_KEYS } else { CLIENT_KEYS }
}

/// Lets the controller check the change. `author` is the caller's own user.
pub async fn plan(cluster: &mut Cluster, entity: QuotaEntity, values: &Values, author: &str) -> Result<Plan, Failure> {
    if values.is_empty() {
        return Err(Failure::Refused(Refusal::NoLimit));
    }
    // The controller ignores the removal of an unknown key, so a misspelled key would leave the limit in place.
    let keys = keys(entity.iter().any(|(kind, _)| *kind == QuotaEntityType::Ip));
    if values.iter().any(|(key, _)| !keys.contains(&key.as_str())) {
        return Err(Failure::Refused(Refusal::UnknownLimit(keys)));
    }
    cluster.alter_client_quotas(&entity, values, true).await?;

    let matching = |name: &Option<String>| name.clone().map_or(QuotaMatch::Default, QuotaMatch::Named);
    let filter = Vec::from_iter(entity.iter().map(|(kind, name)| (*kind, matching(name))));
    let all = cluster.describe_client_quotas(&filter).await?.into_iter().flat_map(|it| it.values);
    let present = all.filter(|(key, _)| values.iter().any(|(changed, _)| changed == key)).collect();
    let warnings = warnings(cluster, &entity, values, Some(author)).await;
    Ok(Plan { entity, values: values.to_vec(), present, warnings })
}

/// Returns the warnings of a plan. `author` is the caller's own user, if it is known.
pub async fn warnings(
    cluster: &mut Cluster,
    entity: &QuotaEntity,
    values: &Values,
    author: Option<&str>,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    // The removal of a limit slows no client.
    if values.iter().all(|(_, value)| value.is_none()) {
        return warnings;
    }

    let mut names = entity.iter().filter_map(|(_, name)| name.as_deref());
    let user = entity.iter().find(|(kind, _)| *kind == QuotaEntityType::User).and_then(|(_, name)| name.as_deref());
    if author.is_some() && (names.clone().next().is_none() || user == author) {
        warnings.push(Warning::SlowsAuthor);
    }
    if names.any(is_mistaken) {
        warnings.push(Warning::MistakenName);
    } else if let Some(user) = user {
        warnings.extend(UnknownUser::find(cluster, user).await.map(Warning::UnknownUser));
    }
    if values
        .iter()
        .any(|(key, rate)| key == "consumer_byte_rate" && rate.is_some_and(|it| it < CONSUMER_BYTE_RATE_MIN))
    {
        warnings.push(Warning::LowRate);
    }
    warnings
}

/// Whether a name looks like a principal, a pattern or the default, or has spaces around it.
fn is_mistaken(text: &str) -> bool {
    text.starts_with("User:") || text.contains('*') || text == "<default>" || text.trim() != text
}

impl Plan {
    /// Changes with the limits that the plan replaces.
    pub fn fingerprint(&self) -> String {
        crate::fingerprint(&(&self.entity, &self.values, &self.present))
    }

    /// Changes all limits or none.
    pub async fn apply(&self, cluster: &mut Cluster, previewed: Option<&str>) -> Result<(), Failure> {
        check_unchanged(&self.fingerprint(), previewed)?;
        Ok(cluster.alter_client_quotas(&self.entity, &self.values, false).await?)
    }
}
