//! Derives the changes of users, ACLs and quotas from the records of the metadata log. Pure.

use std::collections::BTreeMap;

use authorizer::Acl;
use protocol::Uuid;
use protocol::messages::{AccessControlEntryRecord, MetadataRecord};
use protocol::scram::ScramMechanism;

use super::{Event, shortened};

/// The principal and the rule of each ACL, because the record of a deletion has only the id.
#[derive(Clone, Debug, Default)]
pub(super) struct AccessHistory(BTreeMap<Uuid, (String, String)>);

impl AccessHistory {
    pub(super) fn apply(&mut self, record: &MetadataRecord) -> Option<Event> {
        let named = |code| ScramMechanism::from_code(code).map_or("SCRAM", ScramMechanism::name).to_owned();
        Some(match record {
            MetadataRecord::UserScramCredential(it) => {
                Event::PasswordSet { user: shortened(&it.name), mechanism: named(it.mechanism) }
            }
            MetadataRecord::RemoveUserScramCredential(it) => {
                Event::PasswordDeleted { user: shortened(&it.name), mechanism: named(it.mechanism) }
            }
            MetadataRecord::AccessControlEntry(it) => self.add_acl(it),
            MetadataRecord::RemoveAccessControlEntry(it) => {
                self.0.remove(&it.id).map(|(principal, rule)| Event::AclDeleted { principal, rule })?
            }
            MetadataRecord::ClientQuota(it) => Event::QuotaChanged {
                entity: entity_text(
                    &it.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect(),
                ),
                name: shortened(&it.key),
                to: (!it.remove).then(|| it.value.to_string()),
            },
            _ => return None,
        })
    }

    fn add_acl(&mut self, record: &AccessControlEntryRecord) -> Event {
        let Acl { resource, name, pattern, principal, host, operation, permission } = Acl::from(record);
        let rule = shortened(&format!("{permission} {operation} {resource}:{pattern}:{name} host={host}"));
        self.0.insert(record.id, (shortened(principal), rule.clone()));
        Event::AclCreated { principal: shortened(principal), rule }
    }
}

/// Names the owner of a quota.
pub(super) fn entity_text(entity: &BTreeMap<String, Option<String>>) -> String {
    let parts = entity.iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    shortened(&Vec::from_iter(parts).join(","))
}
