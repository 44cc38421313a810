//! The entries for ACLs, credentials, delegation tokens and quotas. They contain no salt, no password and no HMAC.

use std::collections::BTreeMap;

use authorizer::{Operation, PatternType, Permission, ResourceType};
use protocol::Principal;
use protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest, CreateDelegationTokenRequest,
    DeleteAclsRequest, ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};
use protocol::scram::ScramMechanism;

use super::{Audited, Before, Results, cut};
use crate::api::security::delegation_tokens::new_token;
use crate::security::audit::{Acl, Change, Entries, Resource};
use crate::security::delegation_tokens::{find_by_hmac, secret_key};

impl Audited for CreateAclsRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        for (index, it) in self.creations.iter().enumerate() {
            let codes = [it.resource_type, it.resource_pattern_type, it.operation, it.permission_type];
            let resource = acl(codes, [&it.resource_name, &it.principal, &it.host].map(Some));
            entries.add(resource, Change::CreateAcl, response.results.get(index).map(|result| result.error_code));
        }
    }
}

impl Audited for DeleteAclsRequest {
    /// Adds each deleted ACL, or else the filter that failed.
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        for it in response.filter_results.iter().flat_map(|result| &result.matching_acls) {
            let codes = [it.resource_type, it.pattern_type, it.operation, it.permission_type];
            let resource = acl(codes, [&it.resource_name, &it.principal, &it.host].map(Some));
            entries.add(resource, Change::DeleteAcl, Some(it.error_code));
        }

        for (index, it) in self.filters.iter().enumerate() {
            let error_code = response.filter_results.get(index).map(|result| result.error_code);
            if error_code != Some(0) {
                let codes = [it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type];
                let texts = [&it.resource_name_filter, &it.principal_filter, &it.host_filter].map(Option::as_ref);
                entries.add(acl(codes, texts), Change::DeleteAcl, error_code);
            }
        }
    }
}

fn acl([resource_type, pattern_type, operation, permission]: [i8; 4], texts: [Option<&String>; 3]) -> Resource {
    let [name, principal, host] = texts.map(|text| text.map(|text| cut(text)));
    Resource::Acl(Acl {
        resource_type: ResourceType::from(resource_type).to_string(),
        name,
        pattern_type: PatternType::from(pattern_type).to_string(),
        principal,
        host,
        operation: Operation::from(operation).to_string(),
        permission: Permission::from(permission).to_string(),
    })
}

impl Audited for AlterUserScramCredentialsRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let results = Results::new(0, response.results.iter().map(|result| (&result.user, result.error_code)));
        let mechanism = |code| ScramMechanism::from_code(code).map_or("UNKNOWN", ScramMechanism::name).to_owned();
        let deletions =
            self.deletions.iter().map(|it| (&it.name, Change::DeleteCredential { mechanism: mechanism(it.mechanism) }));
        let upsertions = self.upsertions.iter().map(|it| {
            (&it.name, Change::SetCredential { mechanism: mechanism(it.mechanism), iterations: it.iterations })
        });
        for (user, change) in deletions.chain(upsertions) {
            entries.add(Resource::User { name: cut(user) }, change, results.of(user));
        }
    }
}

impl Audited for CreateDelegationTokenRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let token = new_token(self, &Principal::parse(entries.principal()).unwrap_or_else(Principal::anonymous));
        let change = Change::CreateToken {
            owner: cut(token.owner.as_str()),
            renewers: token.renewers.iter().map(|renewer| cut(renewer.as_str())).collect(),
            lifetime_max_ms: token.lifetime_max_ms,
        };
        let name = Some(response.token_id.clone()).filter(|id| !id.is_empty());
        entries.add(Resource::DelegationToken { name }, change, Some(response.error_code));
    }
}

impl Audited for RenewDelegationTokenRequest {
    fn describe(&self, response: &Self::Response, before: &Before, entries: &mut Entries<'_>) {
        let change = Change::RenewToken { period_ms: self.renew_period_ms };
        entries.add(token(before, &self.hmac), change, Some(response.error_code));
    }
}

impl Audited for ExpireDelegationTokenRequest {
    fn describe(&self, response: &Self::Response, before: &Before, entries: &mut Entries<'_>) {
        let change = Change::ExpireToken { period_ms: self.expiry_time_period_ms };
        entries.add(token(before, &self.hmac), change, Some(response.error_code));
    }
}

fn token(before: &Before, hmac: &[u8]) -> Resource {
    let id = secret_key(&before.config).and_then(|key| find_by_hmac(before.image(), &key, hmac));
    Resource::DelegationToken { name: id.map(str::to_owned) }
}

impl Audited for AlterClientQuotasRequest {
    fn is_dry_run(&self) -> bool {
        self.validate_only
    }

    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let results = response.entries.iter().map(|result| {
            (entity(result.entity.iter().map(|part| (&part.entity_type, &part.entity_name))), result.error_code)
        });
        let results = Results::new(0, results);
        for altered in &self.entries {
            let entity = entity(altered.entity.iter().map(|part| (&part.entity_type, &part.entity_name)));
            let quotas = altered.ops.iter().map(|op| (cut(&op.key), (!op.remove).then_some(op.value))).collect();
            let error_code = results.of(entity.clone());
            entries.add(Resource::QuotaEntity { entity }, Change::AlterQuotas { quotas }, error_code);
        }
    }
}

fn entity<'a>(parts: impl Iterator<Item = (&'a String, &'a Option<String>)>) -> BTreeMap<String, Option<String>> {
    parts.map(|(kind, name)| (cut(kind), name.as_deref().map(cut))).collect()
}
