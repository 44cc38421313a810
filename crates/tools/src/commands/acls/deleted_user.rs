//! Removes the permissions of a user for `yeoul users delete`.

use authorizer::UserRemoval;
use client::{ClientError, Cluster};
use protocol::{ErrorCode, Principal};
use serde_json::{Value, json};

use super::access_reports;
use super::entries::{Acls, Entry, Pattern, described, description, halves, joined};

/// The ACLs in a request. The controller refuses more than 10,000.
const ACLS_PER_REQUEST: usize = 1_000;

/// The changes of ACLs that [`UserRemoval`] demands.
#[derive(Debug, Default)]
pub struct UserAcls {
    placeholders: Vec<(Pattern, Entry)>,
    grants: Vec<(Pattern, Entry)>,
}

impl UserAcls {
    /// Finds the changes for a user. A cluster without an authorizer needs none.
    pub async fn find(cluster: &mut Cluster, user: &str) -> Result<UserAcls, ClientError> {
        let acls: Acls = match cluster.describe_acls(&description(None)).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(UserAcls::default()),
            resources => resources?.into_iter().map(described).collect(),
        };

        // A placeholder harms nobody, so a broker without a report counts as open.
        let reports = access_reports(cluster).await?;
        let may_open = reports.iter().any(|(_, report)| report.as_ref().is_none_or(|it| it.allows_without_acls));
        let removal = UserRemoval::of(joined(&acls), Principal::user(user).as_str(), may_open);
        Ok(UserAcls {
            placeholders: removal.placeholders.iter().map(halves).collect(),
            grants: removal.grants.iter().map(halves).collect(),
        })
    }

    /// Makes the changes. After an error, it is safe to find and make them again.
    pub async fn apply(&self, cluster: &mut Cluster) -> Result<(), ClientError> {
        for acls in self.placeholders.chunks(ACLS_PER_REQUEST) {
            cluster.create_acls(acls.iter().map(|(pattern, entry)| pattern.creation(entry)).collect()).await?;
        }
        for acls in self.grants.chunks(ACLS_PER_REQUEST) {
            cluster.delete_acls(acls.iter().map(|(pattern, entry)| pattern.deletion(Some(entry))).collect()).await?;
        }
        Ok(())
    }

    /// Describes the changes in lines of text.
    pub fn lines(&self) -> Vec<String> {
        let closing =
            "These ACLs match no client, and keep their resources closed under allow.everyone.if.no.acl.found:";
        let mut lines = Vec::new();
        for (heading, acls) in [("These ACLs go with the user:", &self.grants), (closing, &self.placeholders)] {
            if !acls.is_empty() {
                lines.push(heading.to_owned());
            }
            for (Pattern { resource, name, pattern }, Entry { principal, host, operation, permission }) in acls {
                let acl =
                    format!("{permission} {operation} on {resource}:{pattern}:{name} to {principal}, host {host}");
                lines.push(format!("  {}", text::escaped(&acl)));
            }
        }
        lines
    }

    /// Returns the removed and the added ACLs, each as the list that `yeoul acls --output json` prints.
    pub fn json(&self) -> [Value; 2] {
        let row = |(pattern, entry): &(Pattern, Entry)| {
            json!({
                "resourceType": pattern.resource.name(),
                "name": pattern.name,
                "patternType": pattern.pattern.name(),
                "principal": entry.principal,
                "host": entry.host,
                "operation": entry.operation.name(),
                "permissionType": entry.permission.name(),
            })
        };
        [&self.grants, &self.placeholders].map(|acls| acls.iter().map(row).collect())
    }
}
