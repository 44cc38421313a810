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

#[derive(Deserialize, PartialEq)]
struct Version {
    subject: String,
    #[serde(rename = "version")]
    number: i32,
    id: i32,
    guid: Option<String>,
}

/// Implements [`server::KeyDecoder::arrivals`].
pub(crate) async fn find(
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
        let mut subjects: BTreeSet<String> = self.client.call("GET", "/subjects?deleted=true", None).await?;
        // Apicurio silently ends its list after 1,000 subjects.
        subjects.extend(subject::source_topics(self.topic).chain([self.topic]).map(|topic| Part::Key.subject(topic)));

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
        let mut previous: Vec<Version> = Vec::new();
        loop {
            let limit = PAGE_VERSIONS + usize::from(offset > 0);
            let target = format!("/schemas?deleted=true&offset={offset}&limit={limit}");
            let page: Vec<Version> = self.client.call("GET", &target, None).await?;
            // The pages overlap by one version, because a deletion can move a version to a page that was already read.
            if previous.len() > 1 && page.first() != previous.last() && page != previous {
                return Err(Error::Unavailable("the registry's list of schemas is changing".to_owned()));
            }

            for version in &page {
                let guid = version.guid.as_deref().and_then(parse_guid).map(SchemaId::Guid);
                let listed = guid.into_iter().chain([SchemaId::Number(version.id)]);
                ids.extend(listed.filter(|id| self.awaits(*id, &version.subject)));
            }

            // A registry can choose another size for its pages, or have none. So a short page does not end the list.
            if page.is_empty() || page.last() == previous.last() {
                return Ok(ids);
            }
            offset += (page.len() - 1).max(1);
            previous = page;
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

#[cfg(test)]
mod tests {
    use formats::remote::Proxy;
    use serde_json::{Value, json};

    use super::*;

    #[derive(Debug)]
    struct Answers(fn(&str) -> Value);

    #[registry::async_trait]
    impl Proxy for Answers {
        async fn get(&self, target: &str) -> Result<String, Error> {
            Ok((self.0)(target).to_string())
        }
    }

    fn versions(ids: std::ops::RangeInclusive<i32>) -> Value {
        ids.map(|id| json!({"subject": "shop.Key", "version": id, "id": id})).collect()
    }

    /// Counts the candidates among the ids from 201 to 300.
    async fn count(relation: Relation, answer: fn(&str) -> Value) -> Option<usize> {
        let client = Client::through(Box::new(Answers(answer)));
        let schemas: BTreeSet<_> = (201..=300).map(|id| AwaitedSchema { relation, id: SchemaId::Number(id) }).collect();
        let search = Search { client: &client, topic: "stock", awaited: &[&schemas] };
        search.candidates().await.ok().map(|ids| ids.len())
    }

    #[tokio::test]
    async fn a_deletion_between_pages_hides_no_schema() {
        let shifted = |target: &str| versions(if target.contains("offset=0&") { 1..=200 } else { 202..=202 });
        assert_eq!(count(Relation::Foreign, shifted).await, None);
    }

    #[tokio::test]
    async fn the_registry_chooses_the_size_of_its_pages() {
        fn page<const SIZE: i32>(target: &str) -> Value {
            let offset = target.split('&').find_map(|pair| pair.strip_prefix("offset=")?.parse::<i32>().ok());
            let offset = offset.expect("each request has an offset");
            versions(offset + 1..=(offset + SIZE).min(400))
        }
        for answer in [page::<1>, page::<2>, page::<100>, page::<200>, page::<250>, page::<1_000>] {
            assert_eq!(count(Relation::Foreign, answer).await, Some(100));
        }
    }

    #[tokio::test]
    async fn a_list_without_pages_can_have_the_size_of_a_page() {
        assert_eq!(count(Relation::Foreign, |_| versions(2..=201)).await, Some(1));
    }

    #[tokio::test]
    async fn a_truncated_list_does_not_hide_the_subject_of_the_topic() {
        let answer = |target: &str| match target {
            "/subjects/stock-key/versions?deleted=true" => json!([1]),
            "/subjects/stock-key/versions/1?deleted=true" => json!({"id": 201}),
            _ => json!([]),
        };
        assert_eq!(count(Relation::Similar, answer).await, Some(1));
    }
}
