//! Finds the awaited key schemas that a registry has now.
//!
//! Binary keys can resemble millions of ids. So the registry's own lists select the ids that deserve a request.

use std::collections::BTreeSet;
use std::time::Duration;

use formats::decoder::Part;
use formats::remote::{Client, Error};
use futures::{StreamExt, stream};
use registry::subject::{self, Relation};
use registry::wire::{SchemaId, parse_guid};
use serde::Deserialize;
use server::AwaitedSchema;

const DURATION_MAX: Duration = Duration::from_secs(5);
/// More ids need the list of all schemas.
const DIRECT_IDS_MAX: usize = 64;
const PARALLEL_IDS_MAX: usize = 8;
/// The next load of the index finds further arrivals.
const ARRIVALS_MAX: usize = 64;
const PAGE_VERSIONS: usize = 200;

#[derive(Deserialize)]
struct Version {
    subject: String,
    id: i32,
    guid: Option<String>,
}

/// Implements [`server::KeyDecoder::arrivals`].
pub(super) async fn find(
    client: &Client,
    topic: &str,
    awaited: &[&BTreeSet<AwaitedSchema>],
) -> Result<Vec<AwaitedSchema>, String> {
    let search = Search { client, topic, awaited };
    match tokio::time::timeout(DURATION_MAX, search.run()).await {
        Ok(arrived) => arrived.map_err(|error| error.to_string()),
        Err(_) => Err("the schema registry does not answer in time".to_owned()),
    }
}

struct Search<'a> {
    client: &'a Client,
    topic: &'a str,
    awaited: &'a [&'a BTreeSet<AwaitedSchema>],
}

impl Search<'_> {
    async fn run(&self) -> Result<Vec<AwaitedSchema>, Error> {
        let mut answers = stream::iter(self.candidates().await?).map(|id| self.ask(id)).buffered(PARALLEL_IDS_MAX);
        let mut arrived = Vec::new();
        while arrived.len() < ARRIVALS_MAX {
            let Some(answer) = answers.next().await else { break };
            arrived.extend(answer?);
        }
        Ok(arrived)
    }

    /// Sends the same requests as the decoder, so that both agree.
    async fn ask(&self, id: SchemaId) -> Result<Vec<AwaitedSchema>, Error> {
        match self.client.schema(id, &Part::Key.subject(self.topic)).await {
            Ok(found) => Ok(self.satisfied_by(id, Part::Key.relation(self.topic, &found.subjects))),
            Err(error @ Error::Unavailable(_)) => Err(error),
            Err(_) => Ok(Vec::new()),
        }
    }

    /// Returns at least the ids of all arrivals.
    async fn candidates(&self) -> Result<BTreeSet<SchemaId>, Error> {
        let mut ids = BTreeSet::new();
        for schemas in self.awaited {
            let of_any_topic = schemas.iter().take_while(|schema| schema.relation < Relation::Similar);
            for schema in of_any_topic {
                ids.insert(schema.id);
                if ids.len() > DIRECT_IDS_MAX {
                    return self.in_all_subjects().await;
                }
            }
        }
        if self.awaited.iter().filter_map(|schemas| schemas.last()).any(|schema| schema.relation >= Relation::Similar) {
            ids.extend(self.in_related_subjects().await?);
        }
        Ok(ids)
    }

    async fn in_related_subjects(&self) -> Result<BTreeSet<SchemaId>, Error> {
        let subjects: Vec<String> = self.client.call("GET", "/subjects?deleted=true", None).await?;
        let mut ids = BTreeSet::new();
        for subject in subjects.iter().filter(|subject| self.relation_of(subject) >= Relation::Similar) {
            let listed = self.client.ids(subject).await?.into_iter().map(SchemaId::Number);
            ids.extend(listed.filter(|id| self.awaits(*id, subject)));
        }
        Ok(ids)
    }

    async fn in_all_subjects(&self) -> Result<BTreeSet<SchemaId>, Error> {
        let mut ids = BTreeSet::new();
        let mut offset = 0;
        loop {
            let target = format!("/schemas?deleted=true&offset={offset}&limit={PAGE_VERSIONS}");
            let page: Vec<Version> = self.client.call("GET", &target, None).await?;
            for version in &page {
                let guid = version.guid.as_deref().and_then(parse_guid).map(SchemaId::Guid);
                let listed = guid.into_iter().chain([SchemaId::Number(version.id)]);
                ids.extend(listed.filter(|id| self.awaits(*id, &version.subject)));
            }
            // A registry without pages sends all versions at once.
            if page.len() != PAGE_VERSIONS {
                return Ok(ids);
            }
            offset += PAGE_VERSIONS;
        }
    }

    fn relation_of(&self, name: &str) -> Relation {
        Part::Key.relation(self.topic, &[subject::split(name).1.to_owned()])
    }

    fn awaits(&self, id: SchemaId, subject: &str) -> bool {
        !self.satisfied_by(id, self.relation_of(subject)).is_empty()
    }

    fn satisfied_by(&self, id: SchemaId, found: Relation) -> Vec<AwaitedSchema> {
        [Relation::OnlyValues, Relation::Foreign, Relation::Similar, Relation::Own]
            .into_iter()
            .map(|relation| AwaitedSchema { relation, id })
            .filter(|schema| schema.relation <= found && self.awaited.iter().any(|schemas| schemas.contains(schema)))
            .collect()
    }
}
