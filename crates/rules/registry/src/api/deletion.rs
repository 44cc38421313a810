//! Deletion. After a soft deletion, the id still finds the schema. Only then can a permanent deletion follow.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::{Answer, Call, Code, write};
use crate::records::{self, KeyType};
use crate::schema::LATEST;
use crate::state::Version;
use crate::subject::{self, topic_of};
use crate::{Outcome, Permission, Record, Response};

const SOFT_DELETED: &str = "is soft-deleted already. To remove it for good, add `?permanent=true`.";
const NOT_SOFT_DELETED: &str = "is not soft-deleted. Delete it without `permanent=true` first.";

impl Call<'_> {
    pub(super) fn delete_subject(&self, subject: &str) -> Answer {
        self.require(Permission::AlterConfigs(topic_of(subject)))?;
        let last = self.find_version(subject, LATEST, true)?;
        self.require_writable(subject)?;

        let live: Vec<_> = self.state.live(subject).collect();
        let numbers = |versions: &[&Version]| versions.iter().map(|version| version.number).collect::<Value>();
        match (self.flag("permanent"), live.is_empty()) {
            (false, true) => Err(Code::SubjectSoftDeleted.because(format!("Subject '{subject}' {SOFT_DELETED}"))),
            (true, false) => {
                Err(Code::SubjectNotSoftDeleted.because(format!("Subject '{subject}' {NOT_SOFT_DELETED}")))
            }
            (false, false) => {
                self.require_unreferenced(&live)?;
                // Compaction removes an earlier deletion of this subject, so this one must cover those versions too.
                let value = json!({"subject": subject, "version": last.number});
                write(vec![records::record(records::key(KeyType::DeleteSubject, subject), &value)], numbers(&live))
            }
            (true, true) => {
                let all: Vec<_> = self.state.versions(subject).iter().map(Arc::as_ref).collect();
                self.purge(&all, self.without_settings(subject), &numbers(&all))
            }
        }
    }

    pub(super) fn delete_version(&self, subject: &str, number: i32) -> Answer {
        self.require(Permission::AlterConfigs(topic_of(subject)))?;
        let permanent = self.flag("permanent");
        let version = self.find_version(subject, number, permanent || number != LATEST)?;
        self.require_writable(subject)?;

        let name = format!("Version {} of subject '{subject}'", version.number);
        match (permanent, version.deleted) {
            (false, true) => Err(Code::VersionSoftDeleted.because(format!("{name} {SOFT_DELETED}"))),
            (true, false) => Err(Code::VersionNotSoftDeleted.because(format!("{name} {NOT_SOFT_DELETED}"))),
            (false, false) => {
                self.require_unreferenced(&[version])?;
                write(vec![version.record(true)], version.number)
            }
            (true, true) => {
                let is_last = self.state.versions(subject).len() == 1;
                let settings = if is_last { self.without_settings(subject) } else { Vec::new() };
                self.purge(&[version], settings, &json!(version.number))
            }
        }
    }

    pub(super) fn delete_context(&self, context: &str) -> Answer {
        self.require(Permission::AlterClusterConfigs)?;
        if self.state.in_scope(&subject::qualify(context, "")).next().is_some() {
            return Err(Code::ContextNotEmpty
                .because(format!("Context '{context}' has subjects. Delete them permanently first.")));
        }
        let records = self.unset(KeyType::Context, context);
        Ok(Outcome { highest_id: None, records, response: Response { status: 204, body: String::new() } })
    }

    /// Deletes soft-deleted versions of one context permanently, and then writes `further`.
    pub(super) fn purge(&self, versions: &[&Version], further: Vec<Record>, body: &Value) -> Answer {
        self.require_unreferenced(versions)?;

        let mut records = self.reservation(versions);
        records.extend(versions.iter().rev().flat_map(|version| version.keys.tombstones()).chain(further));
        let highest_id = versions.first().map(|_| self.state.highest_id());
        Ok(Outcome { highest_id, ..write(records, body)? })
    }

    /// Reserves a new id if the topic would lose the highest id of a context.
    fn reservation(&self, purged: &[&Version]) -> Vec<Record> {
        let Some(top) = purged.iter().max_by_key(|version| version.id) else { return Vec::new() };
        let context = top.context();

        let is_purged = membership(purged);
        let reserved = self.state.reservations.get(context);
        let covered = reserved.is_some_and(|&id| id > top.id)
            || self.state.with_id_from(top.id).any(|other| other.context() == context && !is_purged(other));
        if covered {
            return Vec::new();
        }
        let Some(id) = self.state.highest_id().checked_add(1) else { return Vec::new() };

        // Without the tombstone, Confluent's registry would keep the previous id for this key.
        let previous = reserved.map(|_| records::tombstone(records::reservation_key(context)));
        previous.into_iter().chain([records::reservation(context, id)]).collect()
    }

    fn without_settings(&self, subject: &str) -> Vec<Record> {
        [self.unset(KeyType::Config, subject), self.unset(KeyType::Mode, subject)].concat()
    }

    /// A soft-deleted schema still decodes records, so it prevents the permanent deletion of its references.
    fn require_unreferenced(&self, versions: &[&Version]) -> Answer<()> {
        let is_included = membership(versions);
        for version in versions {
            let mut referrers = self.state.referrers(version).iter();
            if let Some(referrer) = referrers.find(|by| (version.deleted || !by.deleted) && !is_included(by)) {
                let Version { subject, number, .. } = version;
                let id = referrer.id;
                return Err(Code::Referenced.because(format!(
                    "Schema {id} references version {number} of subject '{subject}'. Delete that schema in the same way \
                     first. GET /schemas/ids/{id}/versions?deleted=true lists its subjects."
                )));
            }
        }
        Ok(())
    }
}

fn membership(versions: &[&Version]) -> impl Fn(&Version) -> bool {
    let members: BTreeSet<_> = versions.iter().map(|version| (&version.subject, version.number)).collect();
    move |version| members.contains(&(&version.subject, version.number))
}
