//! The compatibility levels: which versions a new schema must read, and which must read it.

use serde_json::json;

use super::registration::Proposal;
use super::{Answer, Call, Code, no_version, reply, version_number};
use crate::schema::LATEST;
use crate::state::Version;
use crate::{ParserError, Role};

pub(super) const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];

impl Proposal {
    fn level(&self) -> &str {
        self.config["compatibilityLevel"].as_str().unwrap_or_default()
    }

    fn roles(&self) -> &'static [Role] {
        match self.level().trim_end_matches("_TRANSITIVE") {
            "NONE" => &[],
            "FORWARD" => &[Role::Writer],
            "FULL" => &[Role::Reader, Role::Writer],
            _ => &[Role::Reader],
        }
    }
}

impl Call<'_> {
    pub(super) async fn test_compatibility(&self, subject: &str, number: Option<&str>) -> Answer {
        self.require_read(subject, None)?;
        let versions = match number.map(version_number).transpose()? {
            None => self.state.live(subject).collect(),
            Some(LATEST) => self.state.version(subject, LATEST).into_iter().collect(),
            Some(number) => vec![self.find_version(subject, number, false).map_err(|_| no_version(number))?],
        };

        let proposal = self.proposal(subject)?;
        let verbose = self.flag("verbose");
        let messages = match self.validate(subject, &proposal).await {
            Ok(()) => self.conflict(&proposal, versions).await?.map(|(_, reasons)| reasons).unwrap_or_default(),
            Err(ParserError::Invalid(reason)) if verbose => vec![format!("Invalid schema: {reason}")],
            Err(error) => return Err(error.into()),
        };

        let mut verdict = json!({"is_compatible": messages.is_empty()});
        if verbose {
            verdict["messages"] = json!(messages);
        }
        reply(verdict)
    }

    pub(super) async fn require_compatible(&self, subject: &str, proposal: &Proposal) -> Answer<()> {
        let versions = self.state.live(subject).collect();
        let Some((number, reasons)) = self.conflict(proposal, versions).await? else { return Ok(()) };
        let reasons: Vec<_> = reasons.iter().map(|reason| reason.trim_end_matches('.')).collect();
        Err(Code::Incompatible.because(format!(
            "The schema is incompatible with version {number} of subject '{subject}', whose level is {}: {}.",
            proposal.level(),
            reasons.join(". ")
        )))
    }

    /// The newest of `versions` that breaks the level, and the reasons.
    async fn conflict(&self, proposal: &Proposal, mut versions: Vec<&Version>) -> Answer<Option<(i32, Vec<String>)>> {
        if let Some(group) = proposal.config["compatibilityGroup"].as_str() {
            versions.retain(|version| version.schema.contract.property(group) == proposal.contract.property(group));
        }

        let count = if proposal.level().ends_with("_TRANSITIVE") { versions.len() } else { 1 };
        for version in versions.into_iter().rev().take(count) {
            let mut reasons = Vec::new();
            for &role in proposal.roles() {
                match self.compare(proposal, version, role).await {
                    Ok(found) => reasons.extend(found),
                    Err(ParserError::Invalid(reason)) => reasons.push(format!(
                        "Yeoul cannot compare the schemas: {}. To skip the check, set the level NONE with PUT /config/{}",
                        reason.trim_end_matches('.'),
                        version.subject
                    )),
                    Err(error) => return Err(error.into()),
                }
            }

            reasons.dedup();
            if !reasons.is_empty() {
                return Ok(Some((version.number, reasons)));
            }
        }
        Ok(None)
    }

    async fn compare(&self, proposal: &Proposal, version: &Version, role: Role) -> Result<Vec<String>, ParserError> {
        let old = &self.state.resolve(version.context(), &version.schema).map_err(ParserError::Invalid)?;
        let new = &proposal.source;
        if old.format != new.format {
            let old = old.format.name();
            let new = new.format.name();
            return Err(ParserError::Invalid(format!("`schemaType` changes from {old} to {new}")));
        }

        let (reader, writer) = if role == Role::Reader { (new, old) } else { (old, new) };
        self.parser.incompatibilities(reader, writer, role).await
    }
}
