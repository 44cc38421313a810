//! Extends a search to the copies that Yeoul has made: skipped records and dead letters.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::ErrorCode;

use super::key::Key;
use super::requests::Client;
use super::selecting::{Epochs, Reader, SearchResult, Unsearched, open, subtract_earlier};
use super::{Failure, Originals, Readers, Selection, Wanted, Wish, notices, within};

/// A topic that a wish names, after its search.
pub struct Source {
    pub originals: Originals,
    /// `None` if the wish selects offsets.
    pub key: Option<Key>,
    /// Whether a wanted record is unreadable, so that nothing identifies its skipped copies.
    pub lacks_records: bool,
}

/// The search for the copies of one source.
struct Search<'a> {
    client: &'a mut Client,
    wish: &'a Wish,
    source: Source,
    /// The topics that exist, as far as the user may describe them.
    topics: BTreeSet<String>,
}

/// Adds a selection for each topic with copies, and a reason for each topic in which copies can remain.
pub async fn select(
    client: &mut Client,
    wish: &Wish,
    found: &mut SearchResult,
    readers: &Readers,
) -> Result<(), Failure> {
    for (index, source) in std::mem::take(&mut found.sources).into_iter().enumerate() {
        let selection = &found.selections[index];
        if selection.hides_copy_topics {
            found.unsearched.push(Unsearched { topic: None, reason: notices::hidden_copies(&selection.topic) });
        }
        let mut names = selection.remaining_copies(readers);
        if names.is_empty() {
            continue;
        }
        if !wish.is_by_key() && selection.gets_own_copies() {
            names.push(selection.topic.clone());
        }

        let topics = client.cluster.topics().await?.into_iter().filter_map(|it| it.name).collect();
        let mut search = Search { client: &mut *client, wish, source, topics };
        let first_copy = found.selections.len();
        let failed = search.run(names, found).await?;

        let (sources, copies) = found.selections.split_at_mut(first_copy);
        sources[index].cover(copies, &failed, readers);
    }
    Ok(())
}

impl Search<'_> {
    /// Returns the topics in which copies can remain.
    async fn run(&mut self, names: Vec<String>, found: &mut SearchResult) -> Result<BTreeSet<String>, Failure> {
        let mut reasons = Vec::new();
        let mut opened = Vec::new();
        for name in names {
            // A share group can name a dead letter topic that nobody has created.
            let described = self.client.cluster.metadata(Some(std::slice::from_ref(&name)), false).await?.topics;
            if described.iter().any(|it| it.error_code == ErrorCode::UnknownTopicOrPartition.code()) {
                continue;
            }
            match open(self.client, &name, true).await {
                Ok(topic) => opened.push(topic),
                Err(failure) => reasons.push((name, failure.to_string())),
            }
        }

        opened.sort_by_key(|(selection, _)| selection.search_order());
        for (selection, epochs) in opened {
            let name = selection.topic.clone();
            let deadline = self.wish.deadline;
            let outcome = within(deadline, &name, self.add_copies(selection, epochs, found)).await;
            let of_topic = outcome.unwrap_or_else(|failure| vec![failure.to_string()]);
            reasons.extend(of_topic.into_iter().map(|reason| (name.clone(), reason)));
        }

        let failed = reasons.iter().map(|(topic, _)| topic.clone()).collect();
        found.unsearched.extend(reasons.into_iter().map(|(topic, reason)| Unsearched { topic: Some(topic), reason }));
        Ok(failed)
    }

    /// Searches one topic. Returns why copies can remain in it.
    async fn add_copies(
        &mut self,
        selection: Selection,
        epochs: Epochs,
        found: &mut SearchResult,
    ) -> Result<Vec<String>, Failure> {
        let (mut copies, failure) = self.read(selection, epochs).await?;
        if self.wish.is_by_key() && !self.source.originals.doubtful(&copies, &self.topics).is_empty() {
            self.read_other_sources(&copies).await;
        }

        let originals = &mut self.source.originals;
        let doubtful = notices::doubtful_copies(&copies, originals.doubtful(&copies, &self.topics), &self.client.flags);
        let mut reasons = Vec::from_iter([failure, doubtful, notices::out_of_sync(&copies)].into_iter().flatten());
        if !originals.narrow(&mut copies, &self.topics) {
            reasons.push(notices::copies_in_table(&copies.topic));
        }
        if self.source.lacks_records && copies.has_records_without_origin {
            reasons.push(notices::unknown_originals(&copies.topic));
        }

        found.earlier.extend(subtract_earlier(self.client, &mut copies, true).await?);
        if !copies.records.is_empty() {
            found.selections.push(copies);
        }
        Ok(reasons)
    }

    /// The originals in the other sources explain their copies. Without them, those stay doubtful.
    async fn read_other_sources(&mut self, copies: &Selection) {
        for name in self.source.originals.other_sources(copies) {
            if let Ok((selection, epochs)) = open(self.client, name, false).await
                && let Ok((other, _)) = self.read(selection, epochs).await
            {
                self.source.originals.add_foreign(&other);
            }
        }
    }

    /// Selects the records that resemble the originals. Also returns why the search for a key can have missed some.
    async fn read(&mut self, selection: Selection, epochs: Epochs) -> Result<(Selection, Option<String>), Failure> {
        let key = Key::of(self.wish, &selection.topic);
        let mut reader = Reader { client: &mut *self.client, selection, epochs };
        let Some((mut key, source_key)) = key.zip(self.source.key.as_ref()) else {
            let originals = Arc::new(self.source.originals.clone());
            for (partition, leader_epoch) in reader.epochs.clone() {
                reader
                    .read(partition, Wanted::Copies { originals: Arc::clone(&originals), leader_epoch }, None)
                    .await?;
            }
            return Ok((reader.selection, None));
        };

        key.follow(source_key);
        reader.read_key(&mut key, self.wish.partial).await?;
        if let Some(given) = &self.wish.key {
            notices::name_binary_keys(&mut reader.selection, given);
        }
        Ok((reader.selection, key.failure()))
    }
}
