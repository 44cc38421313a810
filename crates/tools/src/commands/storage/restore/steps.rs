//! The operator's steps after a restore (pure).

use std::collections::BTreeSet;

use diagnostics::advice::Command;
use metadata::Image;
use protocol::messages::TierGroup;
use serde::{Deserialize, Serialize};
use text::shell_word;

/// An instruction. A word in capitals in a command is for the operator to replace.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) text: String,
    pub(super) commands: Vec<String>,
}

fn step(text: impl Into<String>, commands: impl IntoIterator<Item = String>) -> Step {
    Step { text: text.into(), commands: commands.into_iter().collect() }
}

pub(super) fn listed(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(names.into_iter().map(|name| format!("`{}`", name.as_ref()))).join(", ")
}

/// The backup does not say which programs have used the cluster, so each restore has these steps.
/// `flags` connect a command to the new cluster.
pub(super) fn for_applications(is_at_moment: bool, flags: &str) -> Vec<Step> {
    let state = "Delete `state.dir` on each instance of Kafka Streams, because its local state is newer than the \
        restored topics. An application whose internal topics had no copy also needs a reset.";
    let lake = "Tables of the lake keep the rows of later records. For clean tables, give the lake a new --location.";
    let outside = "Only the cluster is restored. Rewind the file of offsets of each standalone worker of Kafka \
        Connect, or it skips rows. Databases that consumers fill can have the effects of lost records, so fill \
        them again.";
    let mut steps = vec![step(state, []), step(outside, [])];

    if !is_at_moment {
        let streams = "The cluster is not at one moment, so Kafka Streams can count wrongly. Reset each affected \
            application. That repeats all its output, so first delete and create its output topics, and empty the \
            databases that they fill. Keep any output that other programs share, or whose input is gone. If the input \
            lacks old records, a reset also loses their part of the state.";
        let reset = format!("yeoul streams-application-reset{flags} --application-id ID --input-topics TOPICS");
        let connect = "Source connectors of Kafka Connect can skip rows. Stop each one, and delete or rewind its \
            offsets before you resume it.";
        steps.extend([step(streams, [reset]), step(connect, [])]);
    }

    steps.push(step(lake, []));
    steps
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
pub(super) fn for_kept(image: &Image, flags: &str) -> Option<Step> {
    let commands = Vec::from_iter(image.tiers.restorable().map(|(_, kept)| {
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
pub(super) fn for_early_clients(topics: &BTreeSet<String>, conflicts: &[TierGroup], flags: &str) -> Vec<Step> {
    let mut steps = if topics.is_empty() { Vec::new() } else { for_recreated(topics, flags) };
    steps.extend(conflicts.iter().map(|group| for_conflict(group, flags)));
    steps.push(step("Repeat the restore, and follow its steps. Only then let the clients in, and restart them.", []));
    steps
}

pub(super) fn for_conflict(TierGroup { group_id, offsets }: &TierGroup, flags: &str) -> Step {
    let text = format!(
        "Stop the consumers of group `{group_id}`, and set the backup's offsets. If retention has passed such an \
         offset, delete the group's offset with --delete-offsets instead."
    );
    // The short form refuses a streams group.
    let reset = format!("yeoul consumer-groups{flags} --reset-offsets --group={} --execute", shell_word(group_id));
    step(
        text,
        offsets.iter().map(|it| format!("{reset} --topic={}:{} --to-offset {}", it.topic, it.partition, it.offset)),
    )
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

    #[test]
    fn each_restore_names_the_state_of_streams_but_only_one_without_a_moment_asks_for_a_reset() {
        let [exact, inexact] = [true, false].map(|is_at_moment| for_applications(is_at_moment, ""));
        assert!(exact[0].text.contains("`state.dir`") && inexact[0].text.contains("`state.dir`"));
        assert!(exact.iter().all(|it| it.commands.is_empty()));
        assert!(inexact[2].commands[0].starts_with("yeoul streams-application-reset"));
    }

    #[test]
    fn the_step_that_deletes_output_names_the_output_that_must_stay() {
        let reset = &for_applications(false, "")[2].text;
        assert!(reset.contains("first delete") && reset.contains("other programs share, or whose input is gone"));
    }

    #[test]
    fn also_a_restore_to_one_moment_names_the_newer_state_outside_the_cluster() {
        let steps = for_applications(true, "");
        assert!(steps.iter().any(|it| it.text.contains("standalone worker") && it.text.contains("Databases")));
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
