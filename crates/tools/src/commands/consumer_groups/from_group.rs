//! `--reset-offsets --from-group`: a share group or another consumer group continues at the offsets of a consumer
//! group.

use clap::Args;
use client::Cluster;
use text::shell_word;

use super::flags::{self, Distances, NEW_OFFSETS, Reset, ResetFlags, reject};
use super::new_offsets;
use super::reset::{FilePlan, Goal, TopicChoice};
use crate::group_kind::if_found;
use crate::java::exceptions::sentence;
use crate::terminal::failure::{Failure, say};

/// The flag, which Kafka's tools do not have.
#[derive(Args, Debug, Default)]
pub struct FromGroup {
    /// The offsets of this consumer group, by default in all its topics; the earliest record where it has none
    #[arg(long, value_name = "GROUP", requires = "reset_offsets", help_heading = NEW_OFFSETS)]
    from_group: Option<String>,
}

impl FromGroup {
    /// Returns whether the command line has the flag.
    pub fn is_set(&self) -> bool {
        self.from_group.is_some()
    }

    /// Returns the options of a reset with this flag. They lack the offsets until [`look_up`](Self::look_up) adds them.
    pub fn parse(reset: &ResetFlags, distances: &Distances, topics: &[String]) -> Result<Reset, Failure> {
        reset.check_not_both()?;
        reject(
            !reset.with(distances).is_empty(),
            "Option [from-group] can't be used with another option for the new offsets",
        )?;

        let topics = if topics.is_empty() { None } else { Some(flags::topics(topics)?) };
        Ok(Reset { goal: Goal::File(FilePlan::default()), topics, execute: reset.execute, export: reset.export })
    }

    /// Adds the offsets of the source to a reset, if the command line has the flag.
    /// Warns if the source still has members.
    pub async fn look_up(&self, cluster: &mut Cluster, reset: Reset) -> Result<Reset, Failure> {
        let Some(source) = &self.from_group else { return Ok(reset) };
        let has_members = if_found(cluster.describe_group(source).await)?.is_some_and(|it| !it.members.is_empty());
        let committed = new_offsets::committed(cluster, source).await?;
        let name = shell_word(source);

        let mut topics: Vec<_> =
            committed.keys().map(|it| TopicChoice { topic: it.topic.to_string(), partitions: None }).collect();
        topics.dedup();
        if topics.is_empty() {
            return Err(Failure::Failed(format!(
                "The consumer group {name} has no offsets. Check its name with 'yeoul groups list', or use --to-earliest."
            )));
        }

        let partitions = new_offsets::partitions(cluster, reset.topics.as_ref().unwrap_or(&topics)).await;
        let partitions = partitions.map_err(|error| Failure::Failed(sentence(&error)))?;
        if has_members {
            say(format_args!(
                "Warning: The consumer group {name} still has members. Both groups will process the records after these offsets."
            ));
        }
        new_offsets::warn_of_metadata(cluster, source, partitions.clone()).await?;

        // The reset raises 0 to the start of the log.
        let offsets = partitions.into_iter().map(|it| (it.clone(), committed.get(&it).copied().unwrap_or(0)));
        Ok(Reset { goal: Goal::File(FilePlan::of_only_group(offsets.collect())), ..reset })
    }
}
