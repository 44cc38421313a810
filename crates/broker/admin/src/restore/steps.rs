//! The operator's steps after a restore (pure).

use std::collections::BTreeSet;

use config::keys::topic::CLEANUP_POLICY;
use data_encoding::BASE64;
use diagnostics::advice::Command;
use metadata::{ConfigResource, Image, Topic};
use protocol::messages::TierGroup;
use serde::{Deserialize, Serialize};
use text::shell_word;

use super::source::Source;
use crate::is_internal;

/// An instruction. A word in capitals in a command is for the operator to replace.
#[derive(Clone, Serialize, Deserialize)]
pub struct Step {
    /// What to do, and why.
    pub text: String,
    /// The command lines for it.
    pub commands: Vec<String>,
}

fn step(text: impl Into<String>, commands: impl IntoIterator<Item = String>) -> Step {
    Step { text: text.into(), commands: commands.into_iter().collect() }
}

/// Lists names for a sentence, each in back-ticks.
pub fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(names.into_iter().map(|name| format!("`{}`", name.as_ref()))).join(", ")
}

/// The traces that applications have left in a backup.
#[derive(Default)]
pub(super) struct Usage {
    has_streams: bool,
    has_connect: bool,
    topics_with_puts: Vec<String>,
}

impl Usage {
    pub(super) fn of(image: &Image, groups: &[TierGroup]) -> Usage {
        let mut usage = Usage {
            has_streams: groups.iter().flat_map(|it| &it.offsets).any(|it| is_commit_of_streams(&it.metadata)),
            has_connect: groups.iter().any(|it| it.group_id.starts_with("connect-")),
            ..Usage::default()
        };
        for Topic { name, .. } in image.topics.iter().map(AsRef::as_ref).filter(|it| !is_internal(&it.name)) {
            let settings = image.configs.of_topic(name);
            usage.has_streams |= name.ends_with("-changelog") || name.ends_with("-repartition");
            usage.has_connect |= name.contains("offset") && settings.text(CLEANUP_POLICY) == Some("compact");
            if image.configs.has_puts(name) {
                usage.topics_with_puts.push(name.to_string());
            }
        }
        usage
    }
}

/// Kafka Streams commits a version and a time of 8 bytes, in base64. That reveals state without a changelog too.
fn is_commit_of_streams(metadata: &str) -> bool {
    BASE64.decode(metadata.as_bytes()).is_ok_and(|bytes| bytes.len() > 8 && matches!(bytes[0], 1 | 2))
}

/// `flags` connect a command to the new cluster.
pub(super) fn for_applications(usage: &Usage, is_at_moment: bool, flags: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    if usage.has_streams {
        let state = "Delete `state.dir` on each instance of Kafka Streams, because its local state is newer than the \
            restored topics. An application whose internal topics had no copy also needs a reset.";
        steps.push(step(state, []));
    }
    if usage.has_streams && !is_at_moment {
        let streams = "The cluster is not at one moment, so Kafka Streams can count wrongly. Reset each affected \
            application. That repeats all its output, so first delete and create its output topics, and empty the \
            databases that they fill. Keep any output that other programs share, or whose input is gone. If the input \
            lacks old records, a reset also loses their part of the state.";
        let reset = format!("yeoul streams-application-reset{flags} --application-id ID --input-topics TOPICS");
        steps.push(step(streams, [reset]));
    }
    if usage.has_connect && !is_at_moment {
        let connect = "Source connectors of Kafka Connect can skip rows. Stop each one, and delete or rewind its \
            offsets before you resume it.";
        steps.push(step(connect, []));
    }
    if !usage.topics_with_puts.is_empty() {
        let topics = listed(&usage.topics_with_puts);
        let puts = format!(
            "The last puts to {topics} can be lost, with their ids. A hold whose payment is lost will expire and \
             return its items, so compare the orders with your payments. Let the open holds end, and then count the \
             stock before you sell again."
        );
        steps.push(step(puts, []));
    }

    // Such programs, like a standalone worker of Connect, leave no trace.
    let outside = "State outside the cluster is newer than the restored records. Rewind each producer that keeps its \
        position in a file, or it skips rows. If consumers fill a database, fill it again.";
    steps.push(step(outside, []));
    steps
}

/// A table belongs to one cluster id. `new_id` is `None` if that stays the same.
pub(super) fn for_tables(image: &Image, new_id: Option<&str>) -> Option<Step> {
    let has_table = |name: &&str| image.configs.may_have_table(name);
    let topics = Vec::from_iter(image.topics.iter().map(|it| &*it.name).filter(has_table));
    if topics.is_empty() {
        return None;
    }

    let lost_rows = "A table that has rows of later records keeps them, and the catalog refuses it until you run \
        `yeoul lake accept` for them.";
    let Some(new_id) = new_id else {
        return Some(step(format!("The tables of the lake continue in their --location. {lost_rows}"), []));
    };

    let text = "To continue the tables of the lake, keep their --location, stop the lost cluster's lake, and give each \
        table to this cluster. In a rehearsal, give the lake a new --location instead.";
    let accept = |topic: &str| {
        let table = ConfigResource::table(topic);
        let location = match Vec::from_iter(image.configs.of(&table))[..] {
            [(only, _)] => shell_word(only).to_string(),
            _ => "LOCATION".to_owned(),
        };
        format!("yeoul lake accept --topic={topic} --cluster-id={} --location={location} --execute", shell_word(new_id))
    };
    Some(step(format!("{text} {lost_rows}"), topics.into_iter().map(accept)))
}

/// `omitted` is the list in the backup of the metadata. The `present` users have a password in the new cluster.
pub(super) fn for_passwords(omitted: &[String], present: &[String], flags: &str) -> Option<Step> {
    let users = omitted.iter().filter_map(|it| it.strip_prefix(tier::backup::OMITTED_PASSWORD));
    let users = users.filter(|user| !present.iter().any(|it| it.as_str() == *user));
    let commands = Vec::from_iter(users.map(|user| {
        // Nobody can append a flag after the separator.
        let separator = if user.starts_with('-') { " --" } else { "" };
        format!("yeoul users add{flags}{separator} {}", shell_word(user))
    }));
    let text = "The backup has no passwords. Set them again for the users that the new cluster lacks. Each command \
        prints a random password, unless you give it the old one with --password-file.";
    (!commands.is_empty()).then(|| step(text, commands))
}

/// A restore revives no deleted topic by itself. `flags` name the backup and the new cluster.
pub(super) fn for_kept(source: &Source, flags: &str) -> Option<Step> {
    let image = &source.image;
    let commands = Vec::from_iter(source.left_copies().map(|kept| {
        let name = &kept.name;
        let has_twin = image.tiers.restorable().filter(|(_, it)| it.name == *name).count() > 1;
        let mut command = format!("yeoul backup restore{flags} --topic={name} --topic-id {}", kept.new_topic_id);
        if has_twin || image.topics.by_name(name).is_some() {
            command += &format!(" --as={name}-{}", kept.deleted_ms);
        }
        command
    }));
    let text = "The backup also keeps copies of deleted topics and of ended backups. Restore those that you need.";
    (!commands.is_empty()).then(|| step(text, commands))
}

/// For the topics that clients have created, and the offsets that they have committed, before the restore could.
pub(super) fn for_early_clients(topics: &BTreeSet<String>, resets: Vec<Step>, flags: &str) -> Vec<Step> {
    let mut steps = if topics.is_empty() { Vec::new() } else { for_recreated(topics, flags) };
    steps.extend(resets);
    steps.push(step("Repeat the restore, and follow its steps. Only then let the clients in, and restart them.", []));
    steps
}

pub(super) fn for_conflict(group: &TierGroup, flags: &str) -> Step {
    let group_id = &group.group_id;
    let text = format!(
        "Stop the consumers of group `{group_id}`, and set the backup's offsets. If retention has passed such an \
         offset, delete the group's offset with --delete-offsets instead."
    );
    // The short form refuses a streams group.
    step(text, resets("consumer-groups", group, flags))
}

pub(super) fn for_share_group(group: &TierGroup, flags: &str) -> Step {
    let text = format!("Stop the workers of share group `{}`, and set the backup's start offsets.", group.group_id);
    step(text, resets("share-groups", group, flags))
}

pub(super) fn for_lost_start(group_id: &str, topic: &str, flags: &str) -> Step {
    let text = format!(
        "Stop the workers of share group `{group_id}`, and reset it. It then repeats its finished jobs. To avoid that, \
         use --to-datetime instead."
    );
    step(text, [format!("{} --topic={topic} --to-earliest", reset("share-groups", group_id, flags))])
}

fn reset(command: &str, group_id: &str, flags: &str) -> String {
    format!("yeoul {command}{flags} --reset-offsets --group={} --execute", shell_word(group_id))
}

fn resets(command: &str, TierGroup { group_id, offsets }: &TierGroup, flags: &str) -> Vec<String> {
    let reset = reset(command, group_id, flags);
    offsets
        .iter()
        .map(|it| format!("{reset} --topic={}:{} --to-offset {}", it.topic, it.partition, it.offset))
        .collect()
}

fn for_recreated(topics: &BTreeSet<String>, flags: &str) -> Vec<Step> {
    let keep_out = "Keep the clients out, or they create the topics again. Stop them, or block the brokers' port in a \
        firewall, or restart the brokers with another port in `listeners` and `advertised.listeners`. \
        `auto.create.topics.enable=false` is not enough for Kafka Streams and Connect.";
    let reading = "--exit-at-end --formatter-property print.key=true";
    let save = |topic: &String| format!("yeoul consume{flags} --topic={topic} {reading} > {topic}.txt");
    let delete = |topic: &String| format!("{} --execute{flags}", Command::on_topic("topics delete", topic, &[]));
    vec![
        step(keep_out, []),
        step("Save the new records, if you need them. These commands suit text.", topics.iter().map(save)),
        step("Delete the new topics.", topics.iter().map(delete)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps_after_commit(group_id: &str, metadata: &str, is_at_moment: bool) -> String {
        let offset = protocol::messages::TierGroupOffset { metadata: metadata.into(), ..Default::default() };
        let usage = Usage::of(&Image::default(), &[TierGroup { group_id: group_id.into(), offsets: vec![offset] }]);
        serde_json::json!(for_applications(&usage, is_at_moment, "")).to_string()
    }

    #[test]
    fn streams_always_loses_its_local_state_but_needs_a_reset_only_without_a_moment() {
        let [exact, inexact] =
            [true, false].map(|is_at_moment| steps_after_commit("shop", "AgAAAYr0xJ4A", is_at_moment));
        assert!(exact.contains("`state.dir`") && inexact.contains("`state.dir`"));
        assert!(!exact.contains("streams-application-reset") && inexact.contains("streams-application-reset"));
        assert!(inexact.contains("first delete") && inexact.contains("other programs share, or whose input is gone"));
    }

    #[test]
    fn the_steps_name_only_the_programs_that_have_used_the_cluster() {
        let plain = steps_after_commit("billing", "note", false);
        assert!(["Streams", "Connect", "stock"].iter().all(|word| !plain.contains(word)), "{plain}");
        assert!(plain.contains("State outside the cluster"));
        assert!(steps_after_commit("connect-sink", "", false).contains("Source connectors"));
    }

    #[test]
    fn only_a_table_of_another_cluster_id_needs_a_command() {
        use protocol::messages::{ConfigRecord, MetadataRecord, TopicRecord};

        let setting = |resource_type, name: &str| {
            let value = Some("true".to_owned());
            ConfigRecord { resource_type, resource_name: "stock".into(), name: name.into(), value }.into()
        };
        let topic = TopicRecord { name: "stock".into(), topic_id: protocol::Uuid([2; 16]) };
        let records: [MetadataRecord; 2] = [topic.into(), setting(0, "/lake")];
        let mut image = Image::default();
        for record in &records {
            image.apply(record, &mut metadata::Delta::default()).unwrap();
        }

        assert!(for_tables(&Image::default(), Some("new")).is_none());
        assert!(for_tables(&image, None).unwrap().commands.is_empty());
        let accept = "yeoul lake accept --topic=stock --cluster-id=new --location=/lake --execute";
        assert_eq!(for_tables(&image, Some("new")).unwrap().commands, [accept]);
    }

    #[test]
    fn a_user_of_the_new_cluster_keeps_its_password() {
        let omitted = ["admin", "shop", "-x"].map(|user| format!("{}{user}", tier::backup::OMITTED_PASSWORD));
        let step = for_passwords(&omitted, &["admin".to_owned()], "").unwrap();
        assert_eq!(step.commands, ["yeoul users add shop", "yeoul users add -- -x"]);
    }

    #[test]
    fn a_deletion_matches_no_other_topic() {
        let steps = for_recreated(&BTreeSet::from(["a.b".to_owned()]), "");
        assert_eq!(steps[2].commands, ["yeoul topics delete a.b --execute"]);
        assert!(steps[1].commands[0].contains("--exit-at-end"), "a timeout could cut the saved records");
    }
}
