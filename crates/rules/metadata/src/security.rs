//! ACLs, credentials, tokens and quotas. This crate only stores them; others enforce them.

use std::sync::Arc;

use authorizer::{Acl, Index};
use protocol::Uuid;
use protocol::messages::client_quota_record::EntityData;
use protocol::messages::{
    AccessControlEntryRecord, ClientQuotaRecord, DelegationTokenRecord, MetadataRecord, UserScramCredentialRecord,
};
use rpds::RedBlackTreeMapSync;

use crate::ApplyError;

/// The memory of a token without its principals.
const TOKEN_BYTES: usize = 384;
/// The memory of a principal in a token, without its text.
const PRINCIPAL_BYTES: usize = 48;

/// The number and the size of some delegation tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TokenUsage {
    /// The number of tokens, including the expired tokens that the controller has not removed yet.
    pub count: usize,
    /// Their estimated memory.
    pub bytes: usize,
}

/// Returns the estimated memory of a token in bytes. `principals` are its owner, its requester and its renewers.
pub fn token_bytes<'a>(principals: impl Iterator<Item = &'a str>) -> usize {
    TOKEN_BYTES + principals.map(|principal| PRINCIPAL_BYTES + principal.len()).sum::<usize>()
}

fn record_bytes(token: &DelegationTokenRecord) -> usize {
    token_bytes(token.renewers.iter().chain([&token.owner, &token.requester]).map(String::as_str))
}

/// Identifies a SCRAM credential from its creation to its deletion. A new password keeps the id.
///
/// The id is the address of its mechanism and user. So it counts only in images that descend from the same snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct ScramId(Arc<(i8, String)>);

/// ACLs, SCRAM credentials and delegation tokens, each stored as the record that created it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Security {
    acls: RedBlackTreeMapSync<Uuid, Arc<AccessControlEntryRecord>>,
    acl_index: Index,
    /// The exclusive or of the ids of all ACLs.
    acl_fingerprint: u128,
    /// The number of ACLs that deny something to a group of users.
    group_denials: usize,
    scram: RedBlackTreeMapSync<(i8, String), (ScramId, Arc<UserScramCredentialRecord>)>,
    tokens: RedBlackTreeMapSync<String, Arc<DelegationTokenRecord>>,
    /// Contains only owners with tokens.
    token_owners: RedBlackTreeMapSync<String, TokenUsage>,
    token_bytes: usize,
}

impl Security {
    /// Returns all ACLs, ordered by id.
    pub fn acls(&self) -> impl Iterator<Item = &Arc<AccessControlEntryRecord>> {
        self.acls.values()
    }

    /// Returns the ACLs by resource, for permission checks.
    pub fn acl_index(&self) -> &Index {
        &self.acl_index
    }

    /// Returns a number that changes with each added or removed ACL.
    pub fn acl_fingerprint(&self) -> u128 {
        self.acl_fingerprint
    }

    /// Whether an ACL denies something to a group of users.
    pub fn has_group_denials(&self) -> bool {
        self.group_denials > 0
    }

    /// Returns the credential of a user for a mechanism: 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    pub fn scram(&self, mechanism: i8, user: &str) -> Option<&Arc<UserScramCredentialRecord>> {
        self.scram.get(&(mechanism, user.to_owned())).map(|(_, record)| record)
    }

    /// Returns the id of that credential.
    pub fn scram_id(&self, mechanism: i8, user: &str) -> Option<&ScramId> {
        self.scram.get(&(mechanism, user.to_owned())).map(|(id, _)| id)
    }

    /// Whether a credential still exists. False after its deletion, even if the user has a new one.
    pub fn has_scram(&self, id: &ScramId) -> bool {
        self.scram.get(&*id.0).is_some_and(|(current, _)| Arc::ptr_eq(&current.0, &id.0))
    }

    /// Returns the SCRAM credentials of all users, ordered by mechanism and user.
    pub fn scram_credentials(&self) -> impl Iterator<Item = &Arc<UserScramCredentialRecord>> {
        self.scram.values().map(|(_, record)| record)
    }

    /// Returns the delegation token with this id.
    pub fn token(&self, id: &str) -> Option<&Arc<DelegationTokenRecord>> {
        self.tokens.get(id)
    }

    /// Returns all delegation tokens, ordered by id.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<DelegationTokenRecord>> {
        self.tokens.values()
    }

    /// Returns the usage of all delegation tokens.
    pub fn token_usage(&self) -> TokenUsage {
        TokenUsage { count: self.tokens.size(), bytes: self.token_bytes }
    }

    /// Returns the usage of an owner's delegation tokens.
    pub fn token_usage_of(&self, owner: &str) -> TokenUsage {
        self.token_owners.get(owner).copied().unwrap_or_default()
    }

    /// Returns the owners of delegation tokens, each with its usage.
    pub fn token_owners(&self) -> impl Iterator<Item = (&str, TokenUsage)> {
        self.token_owners.iter().map(|(owner, usage)| (owner.as_str(), *usage))
    }

    pub(crate) fn add_acl(&mut self, record: &AccessControlEntryRecord) {
        // A record with a known id replaces that ACL.
        let _ = self.remove_acl(record.id);
        self.acls.insert_mut(record.id, Arc::new(record.clone()));
        self.acl_index.insert(&record.into());
        self.acl_fingerprint ^= u128::from_be_bytes(record.id.0);
        self.group_denials += usize::from(Acl::from(record).is_group_denial());
    }

    pub(crate) fn remove_acl(&mut self, id: Uuid) -> Result<(), ApplyError> {
        if let Some(record) = self.acls.get(&id) {
            self.acl_index.remove(&record.as_ref().into());
            self.acl_fingerprint ^= u128::from_be_bytes(id.0);
            self.group_denials -= usize::from(Acl::from(record.as_ref()).is_group_denial());
        }
        removed("RemoveAccessControlEntryRecord", self.acls.remove_mut(&id))
    }

    pub(crate) fn add_scram(&mut self, record: &UserScramCredentialRecord) {
        let key = (record.mechanism, record.name.clone());
        let id = self.scram.get(&key).map_or_else(|| ScramId(Arc::new(key.clone())), |(id, _)| id.clone());
        self.scram.insert_mut(key, (id, Arc::new(record.clone())));
    }

    pub(crate) fn remove_scram(&mut self, mechanism: i8, user: &str) -> Result<(), ApplyError> {
        let key = (mechanism, user.to_owned());
        removed("RemoveUserScramCredentialRecord", self.scram.remove_mut(&key))
    }

    pub(crate) fn add_token(&mut self, record: &DelegationTokenRecord) {
        // A renewal replaces its token.
        let _ = self.remove_token(&record.token_id);
        self.tokens.insert_mut(record.token_id.clone(), Arc::new(record.clone()));

        let old = self.token_usage_of(&record.owner);
        let bytes = record_bytes(record);
        self.token_owners
            .insert_mut(record.owner.clone(), TokenUsage { count: old.count + 1, bytes: old.bytes + bytes });
        self.token_bytes += bytes;
    }

    pub(crate) fn remove_token(&mut self, id: &str) -> Result<(), ApplyError> {
        if let Some(token) = self.tokens.get(id) {
            let old = self.token_usage_of(&token.owner);
            let bytes = record_bytes(token);
            if old.count > 1 {
                let usage = TokenUsage { count: old.count - 1, bytes: old.bytes - bytes };
                self.token_owners.insert_mut(token.owner.clone(), usage);
            } else {
                self.token_owners.remove_mut(&token.owner);
            }
            self.token_bytes -= bytes;
        }
        removed("RemoveDelegationTokenRecord", self.tokens.remove_mut(id))
    }

    pub(crate) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.acls.values().map(|acl| AccessControlEntryRecord::clone(acl).into()));
        records.extend(self.scram_credentials().map(|scram| UserScramCredentialRecord::clone(scram).into()));
        records.extend(self.tokens.values().map(|token| DelegationTokenRecord::clone(token).into()));
    }
}

fn removed(record: &'static str, removed: bool) -> Result<(), ApplyError> {
    if removed { Ok(()) } else { Err(ApplyError::NothingToRemove { record }) }
}

/// The entity of a quota: types (`user`, `client-id`, `ip`) with their names. `None` stands for the default.
pub type QuotaEntity = Vec<(String, Option<String>)>;

/// The client quotas (KIP-546).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientQuotas {
    by_entity: RedBlackTreeMapSync<QuotaEntity, RedBlackTreeMapSync<String, f64>>,
}

impl ClientQuotas {
    /// Returns all quotas as entity, key and value.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &str, f64)> {
        self.by_entity
            .iter()
            .flat_map(|(entity, quotas)| quotas.iter().map(move |(key, value)| (entity, key.as_str(), *value)))
    }

    /// Returns a quota of an entity whose types are sorted.
    pub fn get(&self, entity: &QuotaEntity, key: &str) -> Option<f64> {
        self.by_entity.get(entity)?.get(key).copied()
    }

    /// Returns each entity with its keys and values.
    pub fn entities(&self) -> impl Iterator<Item = (&QuotaEntity, impl Iterator<Item = (&str, f64)>)> {
        self.by_entity.iter().map(|(entity, quotas)| (entity, quotas.iter().map(|(key, value)| (key.as_str(), *value))))
    }

    pub(crate) fn apply(&mut self, record: &ClientQuotaRecord) {
        let mut entity: QuotaEntity =
            record.entity.iter().map(|data| (data.entity_type.clone(), data.entity_name.clone())).collect();
        entity.sort();

        let mut quotas = self.by_entity.get(&entity).cloned().unwrap_or_default();
        if record.remove {
            quotas.remove_mut(&record.key);
        } else {
            quotas.insert_mut(record.key.clone(), record.value);
        }

        if quotas.is_empty() {
            self.by_entity.remove_mut(&entity);
        } else {
            self.by_entity.insert_mut(entity, quotas);
        }
    }

    pub(crate) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.iter().map(|(entity, key, value)| {
            let data = |(entity_type, entity_name): &(String, Option<String>)| EntityData {
                entity_type: entity_type.clone(),
                entity_name: entity_name.clone(),
            };
            let entity = entity.iter().map(data).collect();
            ClientQuotaRecord { entity, key: key.to_owned(), value, remove: false }.into()
        }));
    }
}
