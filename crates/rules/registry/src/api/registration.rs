//! Finds the version of a client's schema, or adds one.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use md5::{Digest, Md5};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Answer, Call, Code, check_name, invalid_schema, no_schema, reply, write};
use crate::contract::{Contract, VERSION_PROPERTY, is_well_formed, merge};
use crate::records::{self, KeyType};
use crate::schema::{LATEST, Schema};
use crate::state::{Term, Version};
use crate::subject::{self, ALL_CONTEXTS, DEFAULT_CONTEXT, topic_of};
use crate::wire::SchemaId;
use crate::{Format, Outcome, ParsedSchema, ParserError, Permission, REFERENCES_MAX, Record, SCHEMA_BYTES_MAX, Source};

/// The limit for the stored schemas that a registration searches for a twin, or for its flaws.
const CANDIDATES_MAX: usize = 32;

/// The schema in a request.
pub(super) struct Proposal {
    pub schema: Schema,
    pub source: Source,
    /// The contract that a new version would get.
    pub contract: Contract,
    /// The config that applies to the subject.
    pub config: Value,
    normalize: bool,
    id: Option<i32>,
    number: Option<i32>,
    parsed: OnceLock<ParsedSchema>,
}

impl Proposal {
    fn has_references_of(&self, stored: &Schema) -> bool {
        BTreeSet::from_iter(&self.schema.references) == BTreeSet::from_iter(&stored.references)
    }

    /// Whether `stored` is this schema if the texts have the same meaning.
    fn resembles(&self, stored: &Schema) -> bool {
        // Java's serializer sends an Avro schema with its references written out.
        let inlined = stored.format == Format::Avro && self.schema.references.is_empty();
        stored.format == self.schema.format
            && (inlined || self.has_references_of(stored))
            && (stored.contract.matches(&self.schema.contract) || stored.contract.matches(&self.contract))
    }

    /// Whether a new version can use the id of `stored` if the texts have the same meaning.
    fn can_share(&self, stored: &Schema) -> bool {
        stored.format == self.schema.format && self.has_references_of(stored) && stored.contract == self.contract
    }
}

impl<'a> Call<'a> {
    pub(super) async fn look_up(&self, subject: &str) -> Answer {
        self.require_read(subject, self.state.versions(subject).iter().map(Arc::as_ref))?;
        let mut versions = self.selected(subject)?;
        let proposal = self.proposal(subject)?;

        versions.retain(|version| proposal.resembles(&version.schema));
        // The search starts at the end, so it prefers a version that is not deleted.
        versions.sort_by_key(|version| !version.deleted);
        let found = self.find_equal(&proposal, &versions, usize::MAX).await?;

        self.require_read(subject, found)?;
        reply(self.show(found.ok_or_else(no_schema)?).await?)
    }

    pub(super) async fn register(&self, subject: &str) -> Answer {
        self.require(Permission::Write(topic_of(subject)))?;
        let mut proposal = self.proposal(subject)?;
        // A client that registers a schema again gets the existing version.
        if let Some(version) = self.find_equal(&proposal, &self.repeatable(subject, &proposal), usize::MAX).await? {
            return reply(self.show(version).await?);
        }

        self.check_subject(subject, &proposal)?;
        let number = self.next_number(subject, &proposal)?;
        // An import has an id, and skips the checks of new schemas.
        if proposal.id.is_none() {
            self.validate(subject, &proposal).await?;
            self.check_references(subject, &proposal.schema)?;
            self.require_compatible(subject, &proposal).await?;
            if proposal.number.is_some() || !proposal.contract.property(VERSION_PROPERTY).is_null() {
                proposal.contract.set_version(number);
            }
        }

        let (id, guid, schema) = self.identify(subject::split(subject).0, &proposal).await?;
        let unknown = self.ownership();
        let version = Version { subject: subject.into(), number, id, guid, schema, unknown, ..Version::default() };
        let highest_id = Some(id.max(self.state.highest_id()));
        Ok(Outcome { highest_id, ..write(self.records_for(&version)?, self.show(&version).await?)? })
    }

    pub(super) fn proposal(&self, subject: &str) -> Answer<Proposal> {
        let mut fields = self.body()?;
        let mut schema = Schema::take(&mut fields).map_err(invalid_schema)?;
        let number = |name| {
            let value = Option::<i32>::deserialize(fields.get(name).unwrap_or(&Value::Null));
            value.map_err(|_| Code::BadRequest.because(format!("`{name}` must be a number of 32 bits.")))
        };
        // Some clients send 0 for a missing id.
        let id = number("id")?.filter(|&id| id > 0 || (id == 0 && self.mode(subject) == "IMPORT"));
        let number = number("version")?.filter(|&number| number > 0 || number == LATEST);

        let previous = self.state.version(subject, LATEST).map(|version| version.schema.clone()).unwrap_or_default();
        if schema.text.is_empty() && schema.contract != Contract::default() {
            self.require_read(subject, None)?;
            schema = Schema { contract: schema.contract, ..Schema::clone(&previous) };
        }
        check_limits(&schema)?;

        let context = subject::split(subject).0;
        for reference in &mut schema.references {
            let name = subject::qualify(context, &reference.subject);
            let target = self.state.version(&name, reference.version);
            // A reference gives its readers access to the target.
            self.require_read(&name, target)?;
            reference.version = target.map_or(reference.version, |target| target.number);
        }

        let source = self.state.resolve(context, &schema).map_err(invalid_schema)?;
        let config = self.state.effective(KeyType::Config, subject);
        let contract =
            if id.is_some() { schema.contract.clone() } else { schema.contract.inherit(&previous.contract, &config) };
        let normalize = self.flag("normalize") || config["normalize"] == true;
        Ok(Proposal { schema, source, contract, config, normalize, id, number, parsed: OnceLock::new() })
    }

    /// Checks the text of a new version. It may keep the flaws of earlier versions, because their records exist.
    pub(super) async fn validate(&self, subject: &str, proposal: &Proposal) -> Result<(), ParserError> {
        let switch = proposal.config["validateNewSchemas"].as_bool();
        let mut flaws = self.parse(proposal).await?.flaws.clone();
        flaws.retain(|flaw| switch.unwrap_or(!flaw.is_common));

        for version in self.state.versions(subject).iter().rev().take(CANDIDATES_MAX) {
            if !flaws.is_empty()
                && let Some(earlier) = self.parse_stored(version, false).await?
            {
                flaws.retain(|flaw| !earlier.flaws.contains(flaw));
            }
        }

        let Some(flaw) = flaws.first() else { return Ok(()) };
        Err(ParserError::Invalid(format!(
            "{}. To accept such schemas, set `validateNewSchemas` to false with PUT /config/{subject}",
            flaw.reason
        )))
    }

    /// Returns `None` if the parser rejects the schema.
    async fn parse_stored(&self, version: &Version, normalize: bool) -> Result<Option<ParsedSchema>, ParserError> {
        let Ok(source) = self.state.resolve(version.context(), &version.schema) else { return Ok(None) };
        match self.parser.parse(&source, normalize).await {
            Err(ParserError::Invalid(_)) => Ok(None),
            result => result.map(Some),
        }
    }

    async fn parse<'p>(&self, proposal: &'p Proposal) -> Result<&'p ParsedSchema, ParserError> {
        if let Some(parsed) = proposal.parsed.get() {
            return Ok(parsed);
        }
        let parsed = self.parser.parse(&proposal.source, proposal.normalize).await?;
        Ok(proposal.parsed.get_or_init(|| parsed))
    }

    /// The versions that can answer a registration.
    fn repeatable(&self, subject: &str, proposal: &Proposal) -> Vec<&'a Version> {
        let mut versions: Vec<_> = match proposal.number {
            Some(number) => self.state.version(subject, number).into_iter().collect(),
            None => self.state.live(subject).collect(),
        };
        versions
            .retain(|old| !old.deleted && proposal.id.is_none_or(|id| id == old.id) && proposal.resembles(&old.schema));
        versions
    }

    /// The last of `versions` whose text means the same. An equal text needs no parser, which could reject it.
    async fn find_equal(
        &self,
        proposal: &Proposal,
        versions: &[&'a Version],
        parses_max: usize,
    ) -> Answer<Option<&'a Version>> {
        let spelled = |text: &str| {
            versions.iter().copied().rfind(|old| old.schema.text == text && proposal.has_references_of(&old.schema))
        };
        if let Some(version) = spelled(&proposal.schema.text) {
            return Ok(Some(version));
        }

        let parsed = self.parse(proposal).await?;
        if let Some(version) = spelled(&parsed.text) {
            return Ok(Some(version));
        }

        let identity = Md5::digest(&parsed.identity).into();
        for version in versions.iter().rev().take(parses_max) {
            if self.identity(version, proposal.normalize).await? == Some(identity) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    /// A stored schema that the parser rejects has no identity.
    async fn identity(&self, version: &Version, normalize: bool) -> Answer<Option<[u8; 16]>> {
        let cache = &version.schema.identities[usize::from(normalize)];
        if cache.get().is_none()
            && let Some(parsed) = self.parse_stored(version, normalize).await?
        {
            _ = cache.set(Md5::digest(parsed.identity).into());
        }
        Ok(cache.get().copied())
    }

    fn check_subject(&self, subject: &str, proposal: &Proposal) -> Answer<()> {
        check_name(subject)?;
        if subject::split(subject).1.is_empty() || subject.starts_with(ALL_CONTEXTS) {
            return Err(Code::InvalidSubject.because(format!("'{subject}' can have settings, but no schemas.")));
        }

        self.require_writable(subject)?;
        let problem = match (self.mode(subject) == "IMPORT", proposal.id) {
            (true, None) => "is in mode IMPORT. Send an `id`, or set the mode READWRITE",
            (false, Some(_)) => "is not in mode IMPORT. Send no `id`, or set that mode",
            _ => return Ok(()),
        };
        Err(Code::NotPermitted.because(format!("Subject '{subject}' {problem} with PUT /mode/{subject}.")))
    }

    fn check_references(&self, subject: &str, schema: &Schema) -> Answer<()> {
        for reference in &schema.references {
            let name = subject::qualify(subject::split(subject).0, &reference.subject);
            let target = self.state.version(&name, reference.version);
            if target.is_none_or(|target| target.deleted || target.schema.format != schema.format) {
                let target = format!("version {} of subject '{name}'", reference.version);
                return Err(invalid_schema(format!(
                    "{target} is deleted or has another format. Reference another version"
                )));
            }
        }
        Ok(())
    }

    fn next_number(&self, subject: &str, proposal: &Proposal) -> Answer<i32> {
        let next = self.state.versions(subject).last().map_or(1, |last| last.number.saturating_add(1));
        let number = proposal.number.filter(|&number| number != LATEST).unwrap_or(next);
        if proposal.id.is_none() && number != next {
            return Err(invalid_schema(format!("the next version of subject '{subject}' is {next}, not {number}")));
        }
        if self.state.version(subject, number).is_some_and(|old| Some(old.id) != proposal.id) {
            let problem = format!("Version {number} of subject '{subject}' has another id.");
            return Err(Code::NotPermitted.because(format!("{problem} Delete it permanently first.")));
        }
        Ok(number)
    }

    /// The id, the GUID and the schema of a new version.
    ///
    /// A known id keeps its text, because Confluent's registry skips a record that repeats an id with another text.
    async fn identify(&self, context: &str, proposal: &Proposal) -> Answer<(i32, [u8; 16], Arc<Schema>)> {
        let schema = self.to_store(proposal).await?;
        let terms = match proposal.id {
            Some(id) => vec![Term::Id(SchemaId::Number(id))],
            None => vec![Term::Vocabulary(proposal.schema.vocabulary()), Term::Vocabulary(schema.vocabulary())],
        };

        let found = terms.iter().flat_map(|term| self.state.find(term)).map(Arc::as_ref);
        let mut candidates: Vec<_> = found.filter(|version| version.context() == context).collect();
        let taken = if candidates.is_empty() { None } else { proposal.id };

        candidates.sort_by_key(|version| (version.id, version.offset));
        candidates.dedup_by_key(|version| version.id);
        candidates.retain(|version| proposal.can_share(&version.schema));
        if let Some(twin) = self.find_equal(proposal, &candidates, CANDIDATES_MAX).await?
            && !self.is_ambiguous(twin)
        {
            return Ok((twin.id, twin.guid, twin.schema.clone()));
        }

        if let Some(id) = taken {
            return Err(Code::NotPermitted
                .because(format!("The id {id} belongs to another schema. Import into another context.")));
        }

        let id = proposal.id.or(self.state.highest_id().checked_add(1));
        let id = id.ok_or_else(|| {
            Code::NotPermitted.because("The highest possible id is in use. Choose ids in mode IMPORT.")
        })?;
        Ok((id, self.unique_guid(context, id, &schema), Arc::new(schema)))
    }

    /// Whether another registry gave the id of `version` to a different schema first.
    fn is_ambiguous(&self, version: &Version) -> bool {
        let holder = self.state.holder(SchemaId::Number(version.id), &subject::qualify(version.context(), ""));
        holder.is_some_and(|holder| holder.schema.text != version.schema.text)
    }

    async fn to_store(&self, proposal: &Proposal) -> Answer<Schema> {
        let Schema { format, text, mut references, .. } = proposal.schema.clone();
        let parsed = self.parse(proposal).await?;
        // An import keeps its text, and so its GUID. A descriptor in base64 has no brace.
        let verbatim = proposal.id.is_some() && !proposal.normalize && text.contains('{');
        let text = if verbatim { text } else { parsed.text.clone() };

        // An Avro reference can use the names that an earlier one defines.
        if proposal.normalize && format != Format::Avro {
            references.sort();
        }

        let schema = Schema { format, text, references, contract: proposal.contract.clone(), ..Schema::default() };
        check_limits(&schema)?;
        Ok(schema)
    }

    /// Confluent's GUID ignores the format and the context. If it names another schema already, the id joins the hash.
    fn unique_guid(&self, context: &str, id: i32, schema: &Schema) -> [u8; 16] {
        let guid = schema.guid();
        let differs = |other: &Version| {
            other.schema.contract != schema.contract
                || self.state.resolve(other.context(), &other.schema) != self.state.resolve(context, schema)
        };
        if self.state.holder(SchemaId::Guid(guid), "").is_some_and(differs) {
            return Md5::new_with_prefix(guid).chain_update(format!("{context}:{id}")).finalize().into();
        }
        guid
    }

    fn records_for(&self, version: &Version) -> Answer<Vec<Record>> {
        let context = version.context();
        let mut records = Vec::new();
        if context != DEFAULT_CONTEXT && self.state.setting(KeyType::Context, context).is_none() {
            let value = merge(&json!({"tenant": "default", "context": context}), &self.ownership().into(), 1);
            records.push(records::record(records::key(KeyType::Context, context), &value));
        }

        if self.state.reservations.get(context) == Some(&version.id) {
            records.push(records::tombstone(records::reservation_key(context)));
        }
        records.push(self.admit(version.record(false))?);
        Ok(records)
    }
}

fn check_limits(schema: &Schema) -> Answer<()> {
    if schema.text.trim().is_empty() {
        return Err(Code::InvalidSchema.because("Empty schema"));
    }
    if schema.text.len() > SCHEMA_BYTES_MAX {
        let message = format!("The schema has more than {SCHEMA_BYTES_MAX} bytes. Split it with references.");
        return Err(Code::TooLarge.because(message));
    }
    if schema.references.len() > REFERENCES_MAX {
        return Err(invalid_schema(format!("it has more than {REFERENCES_MAX} references")));
    }

    let Contract { metadata, rules } = &schema.contract;
    if !is_well_formed("", "metadata", metadata) {
        let reason = "in `metadata`, each property must be a string, and each entry of `tags` a list of strings";
        return Err(invalid_schema(reason));
    }
    if !is_well_formed("", "ruleSet", rules) {
        let message = "A rule lacks its name, or has an unknown kind or mode, or a field of the wrong type.";
        return Err(Code::InvalidRules.because(message));
    }
    Ok(())
}
