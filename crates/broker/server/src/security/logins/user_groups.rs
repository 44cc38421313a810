//! Finds logins that would escape the denials for groups of users.

use config::keys::broker::YEOUL_SASL_OAUTHBEARER_GROUPS_CLAIM as GROUPS_CLAIM;
use metadata::{Image, WITNESS_VERSION};

use super::Logins;

impl Logins {
    /// Refuses the claim with groups while another node runs Apache Kafka, which accepts the same tokens without their
    /// groups. The error has the remedy.
    pub(crate) fn check_other_nodes(&self, image: &Image, own_id: i32) -> Result<(), String> {
        let reads_groups = self.listeners.iter().flatten().any(|listener| listener.rules.jwt.groups_claim.is_some());
        if !reads_groups {
            return Ok(());
        }

        // Each version of Yeoul registers this feature.
        let Some(id) = image.cluster.nodes_without(WITNESS_VERSION).find(|id| *id != own_id) else { return Ok(()) };
        Err(format!(
            "`{GROUPS_CLAIM}` is set, but node {id} runs Apache Kafka, which would ignore the denials for groups. \
             Remove the setting until all nodes run Yeoul. If node {id} is gone for good, unregister it: see \
             `yeoul cluster --help`"
        ))
    }

    /// Returns the listeners that refuse OAuth tokens now, because they would ignore a denial for a group.
    pub(crate) fn refusing_listeners(&self, image: &Image) -> &[String] {
        if image.security.has_group_denials() { &self.lacking_groups } else { &[] }
    }

    /// Warns about each of these listeners.
    pub(crate) fn warn_of_ignored_groups(&self, image: &Image) {
        for listener in self.refusing_listeners(image) {
            tracing::warn!(
                listener,
                "this listener refuses OAuth tokens, because a denial for a group exists and it lacks {GROUPS_CLAIM}"
            );
        }
    }
}
