//! Encodes the texts of a new message with the schemas of its topic, because the topic's deserializers fail on plain
//! JSON.

use std::collections::BTreeSet;
use std::sync::Arc;

use formats::decoder::{Frame, Part, is_misplaced};
use formats::remote::{self, Client};
use formats::topic::{RecentSchemas, latest_versions};
use metadata::Topic;
use registry::ParserError;
use registry::wire::{SchemaId, parse_guid};
use tokio::sync::OnceCell;

use super::draft::Draft;
use crate::prelude::*;
use crate::schemas::{self, Registry};
use crate::topics::messages::recent_schemas;

/// The choice that leaves a key or a value unchanged.
pub(super) const NO_SCHEMA: &str = "none";

/// Encodes the key and the value, unless they already name a schema.
/// A choice is an id, [`NO_SCHEMA`], or empty for the topic's schema.
pub(super) async fn encoded(cx: &Context, topic: &Arc<Topic>, mut draft: Draft, choices: [&str; 2]) -> Result<Draft> {
    let client = Client::through(Box::new(Registry::new(cx)));
    let recent = OnceCell::new();
    for (part, field) in [(Part::Key, &mut draft.key), (Part::Value, &mut draft.value)] {
        let Some(bytes) = field.as_mut().filter(|bytes| frame(part, bytes, &draft.headers).is_none()) else { continue };
        let encoder = Encoder { cx, client: &client, recent: &recent, topic, part };
        if let Some(id) = encoder.chosen(choices[part as usize].trim()).await? {
            *bytes = encoder.encode(id, bytes).await?.into();
        }
    }
    Ok(draft)
}

/// Returns the id of the schema and the rest of the bytes, if they name one.
pub(super) fn frame<'a>(part: Part, bytes: &'a [u8], headers: &[protocol::records::Header]) -> Option<Frame<'a>> {
    Frame::of(part, bytes, headers.iter().map(|header| (&*header.key, header.value.as_deref())))
}

struct Encoder<'a> {
    cx: &'a Context,
    client: &'a Client,
    recent: &'a OnceCell<RecentSchemas>,
    topic: &'a Arc<Topic>,
    part: Part,
}

impl Encoder<'_> {
    async fn chosen(&self, choice: &str) -> Result<Option<SchemaId>> {
        let cx = self.cx;
        let invalid = |text| Error::invalid(text).field(["key_schema", "value_schema"][self.part as usize]);
        if choice == NO_SCHEMA {
            return Ok(None);
        }
        if !choice.is_empty() {
            let id = parse_number(choice).map(SchemaId::Number).or_else(|| parse_guid(choice).map(SchemaId::Guid));
            return id.map(Some).ok_or_else(|| {
                invalid(t!(cx, "A schema must be an id or `none`. Leave it empty for the topic's schema."))
            });
        }

        let ids = self.topic_schemas().await?;
        if ids.len() > 1 {
            let links = html! { @for (index, id) in ids.iter().map(SchemaId::to_string).enumerate() {
                @if index > 0 { ", " }
                a href=(urls::schema(&id)) { (id) }
            } };
            return Err(invalid(t!(cx, "The topic has several schemas: {ids}. Choose one by its id.", ids = links)));
        }
        Ok(ids.first().copied())
    }

    async fn topic_schemas(&self) -> Result<BTreeSet<SchemaId>> {
        let latest = match latest_versions(self.client, &self.topic.name, self.part).await {
            Ok(ids) if !ids.is_empty() && self.part == Part::Value => return Ok(ids),
            latest => latest,
        };
        let recent = self.recent.get_or_try_init(|| recent_schemas(self.cx, Arc::clone(self.topic))).await?;
        recent.choose(self.part, latest).map_err(|error| self.unreadable(error))
    }

    async fn encode(&self, id: SchemaId, text: &[u8]) -> Result<Vec<u8>> {
        let registered = self.client.schema(id, &self.part.subject(&self.topic.name)).await;
        let remote::RegisteredSchema { source, subjects, write_rule } =
            registered.map_err(|error| self.unreadable(error))?;
        let cx = self.cx;
        if is_misplaced(self.client, &self.topic.name, self.part, &subjects).await {
            return Err(Error::invalid(t!(cx, "Schema {id} belongs to another topic.", id = id.to_string())));
        }
        if let Some(rule) = write_rule {
            let id = id.to_string();
            let url = urls::schema(&id);
            return Err(Error::invalid(t!(
                cx,
                "The message was not produced. [Schema {id}](url) has the rule `{rule}`, which can encrypt or reject data, and the console executes no rules. Use a serializer that does, or `yeoul produce --ignore-schema-rules`.",
                id = id,
                url = url,
                rule = name(&rule)
            )));
        }

        let text = str::from_utf8(text).map_err(|error| self.mismatch(id, &error.to_string()))?;
        match schemas::encode(source, text.to_owned()).await {
            Ok(payload) => Ok([id.prefix(), payload].concat()),
            Err(ParserError::Invalid(why)) => Err(self.mismatch(id, &why)),
            Err(ParserError::Unavailable(why)) => Err(self.unreadable(remote::Error::Unavailable(why))),
        }
    }

    fn mismatch(&self, id: SchemaId, reason: &str) -> Error {
        let cx = self.cx;
        let id = id.to_string();
        let url = urls::schema(&id);
        match self.part {
            Part::Key => Error::invalid(t!(
                cx,
                "The key does not fit [schema {id}](url): {reason}.",
                id = id,
                url = url,
                reason = reason
            ))
            .field("key"),
            Part::Value => Error::invalid(t!(
                cx,
                "The value does not fit [schema {id}](url): {reason}.",
                id = id,
                url = url,
                reason = reason
            ))
            .field("value"),
        }
    }

    fn unreadable(&self, error: remote::Error) -> Error {
        let cx = self.cx;
        let reason = error.to_string();
        let text = t!(
            cx,
            "The message was not produced, because the console cannot read its schema: {reason}. To write the text unchanged, choose the schema `none`.",
            reason = reason.trim_end_matches('.')
        );
        match error {
            remote::Error::Unavailable(_) => Error::unavailable(text),
            remote::Error::Denied(_) => Error::forbidden(text),
            _ => Error::invalid(html! { (text) " " (schemas::registry_hint(cx)) }),
        }
    }
}
