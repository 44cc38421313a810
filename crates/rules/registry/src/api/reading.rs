//! Lists, and lookups by id, version and metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::{Answer, Call, Code, invalid_schema, no_route, no_schema, no_subject, no_version, reply};
use crate::schema::LATEST;
use crate::state::{Term, Version};
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::wire::{SchemaId, parse_guid};
use crate::{Format, Permission};

/// The start of a `subjectPrefix` that searches all contexts.
const ANY_CONTEXT: &str = ":*:";

impl<'a> Call<'a> {
    pub(super) fn list_subjects(&self) -> Answer {
        let deleted = self.flag("deleted");
        let only = self.flag("deletedOnly");
        let listed = |all: &&[Arc<Version>]| if all.iter().all(|v| v.deleted) { deleted || only } else { !only };
        self.page(self.subjects().filter(listed), |versions| json!(versions[0].subject))
    }

    pub(super) fn list_schemas(&self) -> Answer {
        let selected = self.selection();
        let latest_only = self.flag("latestOnly");
        let versions = self.subjects().flat_map(|versions| {
            let latest = if latest_only { versions.iter().rposition(|version| selected(version)) } else { None };
            &versions[latest.unwrap_or(0)..]
        });
        self.page(versions.filter(|version| selected(version)), |version| describe(version))
    }

    pub(super) fn list_versions(&self, subject: &str) -> Answer {
        self.require_read(subject, None)?;
        let negative = self.flag("deletedAsNegative");
        self.page(self.selected(subject)?, |version| {
            let number = i64::from(version.number);
            json!(if version.deleted && negative { -number } else { number })
        })
    }

    pub(super) fn list_contexts(&self) -> Answer {
        let mut contexts: BTreeSet<_> = self.subjects().map(|versions| versions[0].context()).collect();
        contexts.insert(DEFAULT_CONTEXT);
        // Only an administrator of the cluster also sees the contexts without a visible subject.
        for context in self.state.contexts() {
            if (self.caller.allowed)(Permission::AlterClusterConfigs) {
                contexts.insert(context);
            }
        }

        let prefix = self.parameter("contextPrefix").unwrap_or_default();
        self.page(contexts.into_iter().filter(|context| context.starts_with(&prefix)), Value::from)
    }

    pub(super) async fn by_id(&self, kind: &str, text: &str, part: &[&str]) -> Answer {
        let (id, hint) = match kind {
            "ids" => {
                let hint = subject::qualify(&self.context, &self.parameter("subject").unwrap_or_default());
                (SchemaId::Number(text.parse().map_err(|_| no_route())?), hint)
            }
            _ => (SchemaId::Guid(parse_guid(text).ok_or_else(no_schema)?), String::new()),
        };

        let holder =
            self.state.holder(id, &hint).ok_or_else(|| Code::NoSchema.because(format!("Schema {id} not found")))?;

        let users = self.state.find(&Term::Id(id)).iter().map(Arc::as_ref);
        let users: Vec<_> = users.filter(|user| kind == "guids" || user.context() == holder.context()).collect();
        if !self.may_read(users.iter().copied()) {
            let remedy = "An administrator can grant it with `yeoul acls --add`.";
            return Err(Code::Denied
                .because(format!("Schema {id} needs the permission Describe on a topic that uses it. {remedy}")));
        }

        match part {
            [] => {
                let mut fields = holder.schema.fields();
                fields["schema"] = self.text(holder).await?.into();
                fields["guid"] = guid(holder);
                if self.flag("fetchMaxId") {
                    fields["maxId"] = json!(self.state.highest_id());
                }
                reply(fields)
            }
            ["schema"] => reply(self.text(holder).await?),
            _ => self.list_users(users, part),
        }
    }

    fn list_users(&self, users: Vec<&Version>, part: &[&str]) -> Answer {
        let selected = self.selection();
        let users = users.into_iter().filter(|user| (selected(user) || part == ["ids"]) && self.sees(&user.subject));
        match part {
            ["subjects"] => self.page(users.map(|user| user.subject.as_str()).collect::<BTreeSet<_>>(), Value::from),
            ["versions"] => self.page(users, |user| json!({"subject": user.subject, "version": user.number})),
            ["ids"] => {
                let ids: BTreeSet<_> = users.map(|user| (user.context(), user.id)).collect();
                self.page(ids, |(context, id)| json!({"context": context, "id": id}))
            }
            _ => Err(no_route()),
        }
    }

    pub(super) async fn by_version(&self, subject: &str, number: i32, part: &[&str]) -> Answer {
        let version = self.find_version(subject, number, self.flag("deleted") || part == ["referencedby"]);
        // The permission comes before the error of the lookup, which would reveal whether the version exists.
        self.require_read(subject, version.as_ref().ok().copied())?;
        let version = version?;
        match part {
            [] => reply(self.show(version).await?),
            ["schema"] => reply(self.text(version).await?),
            ["referencedby"] => {
                let referrers = self.state.referrers(version).iter().filter(|by| !by.deleted && self.sees(&by.subject));
                self.page(referrers.map(|referrer| referrer.id).collect::<BTreeSet<_>>(), Value::from)
            }
            _ => Err(no_route()),
        }
    }

    pub(super) async fn by_metadata(&self, subject: &str) -> Answer {
        self.require_read(subject, None)?;
        let wanted: BTreeSet<_> = self.parameters("key").zip(self.parameters("value")).collect();
        let has_all = |v: &&Version| wanted.iter().all(|(key, value)| v.schema.contract.property(key) == value);
        let version = self.selected(subject)?.into_iter().rfind(has_all).ok_or_else(no_schema)?;
        reply(self.show(version).await?)
    }

    pub(super) fn find_version(&self, subject: &str, number: i32, deleted: bool) -> Answer<&'a Version> {
        let latest = self.state.versions(subject).iter().rfind(|version| deleted || !version.deleted);
        let latest = latest.ok_or_else(|| no_subject(subject))?;
        let version = self.state.version(subject, if number == LATEST { latest.number } else { number });
        version.filter(|version| deleted || !version.deleted).ok_or_else(|| no_version(number))
    }

    /// The versions that `deleted` and `deletedOnly` select. Fails if the subject does not exist for this request.
    pub(super) fn selected(&self, subject: &str) -> Answer<Vec<&'a Version>> {
        self.find_version(subject, LATEST, self.flag("deleted") || self.flag("deletedOnly"))?;
        let selected = self.selection();
        Ok(self.state.versions(subject).iter().map(Arc::as_ref).filter(|version| selected(version)).collect())
    }

    pub(super) async fn show(&self, version: &Version) -> Answer<Value> {
        let mut fields = describe(version);
        fields["schema"] = self.text(version).await?.into();
        Ok(fields)
    }

    async fn text(&self, version: &Version) -> Answer<String> {
        if version.schema.format != Format::Protobuf || self.parameter("format").as_deref() != Some("serialized") {
            return Ok(version.schema.text.clone());
        }
        let source = self.state.resolve(version.context(), &version.schema).map_err(invalid_schema)?;
        Ok(self.parser.serialized(&source).await?)
    }

    fn selection(&self) -> impl Fn(&Version) -> bool + use<> {
        let deleted = self.flag("deleted");
        let only = self.flag("deletedOnly");
        move |version| if version.deleted { deleted || only } else { !only }
    }

    /// The versions of each subject that the caller sees and `subjectPrefix` selects.
    fn subjects(&self) -> impl Iterator<Item = &'a [Arc<Version>]> {
        let default = if self.context == DEFAULT_CONTEXT { ANY_CONTEXT } else { "" };
        let prefix = subject::qualify(&self.context, self.parameter("subjectPrefix").as_deref().unwrap_or(default));
        self.state.subjects().filter(move |versions| {
            let (context, name) = subject::split(&versions[0].subject);
            let (wanted, start) = prefix.strip_prefix(ANY_CONTEXT).map_or(subject::split(&prefix), |s| (context, s));
            context == wanted && name.starts_with(start) && self.sees(&versions[0].subject)
        })
    }
}

fn guid(version: &Version) -> Value {
    SchemaId::Guid(version.guid).to_string().into()
}

fn describe(version: &Version) -> Value {
    let mut fields = version.fields();
    fields["guid"] = guid(version);
    if version.deleted {
        fields["deleted"] = json!(true);
    }
    fields
}
