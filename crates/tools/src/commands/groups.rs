//! `yeoul groups`: lists groups of all types. Replaces `kafka-groups`.

use std::io::Write;

use clap::Args;
use protocol::messages::list_groups_response::ListedGroup;

use super::HELP;
use super::consumer_groups::listing;
use crate::connection::{Brokers, block_on};
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::terminal::columns::{line, width};
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::suggested_values::SuggestedValues;
use crate::terminal::table::{Form, Output};

const EXAMPLES: &str = "\
  yeoul groups list
  yeoul groups describe airports
  yeoul groups skip airports --topic flights:2 --records 1 --save-to flights.skipped
  yeoul groups reset-offsets airports --all-topics --to-earliest --execute
  yeoul groups reserve payroll --owner payments --client-id 'payroll-*'
  yeoul groups release payroll --owner payments
  yeoul groups alter jobs --config share.auto.offset.reset=earliest
  yeoul groups delete airports --execute
  yeoul groups --bootstrap-server 127.0.0.1:9092 --list --group-type classic --protocol connect";

/// The types of groups.
const TYPES: [&str; 4] = ["Consumer", "Classic", "Share", "Streams"];
/// The minimum width of a column.
const MIN_WIDTH: usize = 20;

/// The arguments of `groups`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct GroupsArgs {
    #[command(flatten)]
    pub brokers: Brokers,
    /// List groups
    #[arg(long, help_heading = "Actions")]
    pub list: bool,
    /// Only groups of this type: classic, consumer, share or streams
    #[arg(long, value_name = "TYPE", hide_possible_values = true, value_parser = SuggestedValues(&["classic", "consumer", "share", "streams"]))]
    pub group_type: Option<String>,
    /// Only groups with this protocol type
    #[arg(long)]
    pub protocol: Option<String>,
    /// Only consumer groups, both classic and new
    #[arg(long)]
    pub consumer: bool,
    /// Only share groups
    #[arg(long)]
    pub share: bool,
    /// Only Kafka Streams groups
    #[arg(long)]
    pub streams: bool,
    /// The action was a plain word, as in `groups list`
    #[arg(long, hide = true)]
    pub short_form: bool,
    #[command(flatten)]
    pub form: Form,
}

/// Runs the command.
pub fn run(args: &GroupsArgs) -> Result<(), Failure> {
    args.check()?;
    block_on(list(args))
}

async fn list(args: &GroupsArgs) -> Result<(), Failure> {
    let mut groups = args.brokers.connect().await?.list_groups().await?;
    groups.retain(|group| args.includes(group));
    sort_as_java_map(&mut groups, DEFAULT_CAPACITY, |group| name_hash(&group.group_id));

    let mut out = stdout();
    match args.form.output {
        Output::Json => writeln!(out, "{}", listing::json(&groups))?,
        Output::Text => out.write_lines(lines(&groups))?,
    }
    Ok(())
}

impl GroupsArgs {
    /// Rejects invalid combinations of flags with Kafka's messages.
    fn check(&self) -> Result<(), Failure> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        if self.brokers.bootstrap_server.is_empty() {
            return usage("Missing required option(s) [bootstrap-server]");
        }
        if !self.list {
            return usage("Command must include exactly one action: --list.");
        }

        let filters = [
            ("consumer", self.consumer),
            ("share", self.share),
            ("streams", self.streams),
            ("group-type", self.group_type.is_some()),
            ("protocol", self.protocol.is_some()),
        ];
        let given: Vec<&str> = filters.iter().filter_map(|(name, is_given)| is_given.then_some(*name)).collect();
        // `--group-type` and `--protocol` can be combined, but not with a flag that implies both.
        if let [one @ ("consumer" | "share" | "streams"), other, ..] = given[..] {
            return usage(&format!("Option \"[{one}]\" can't be used with option \"[{other}]\""));
        }

        match &self.group_type {
            Some(given) if !TYPES.iter().any(|name| name.eq_ignore_ascii_case(given)) => {
                Err(Failure::failed("--group-type must be a valid group type."))
            }
            _ => Ok(()),
        }
    }

    fn includes(&self, group: &ListedGroup) -> bool {
        let is_type = |name: &str| group.group_type.eq_ignore_ascii_case(name);
        (!self.consumer || listing::is_of_consumers(group))
            && (!self.share || is_type("share"))
            && (!self.streams || is_type("streams"))
            && self.group_type.as_deref().is_none_or(is_type)
            && self.protocol.as_ref().is_none_or(|protocol| *protocol == group.protocol_type)
    }
}

fn lines(groups: &[ListedGroup]) -> Vec<String> {
    // All columns are as wide as the longest group ID.
    let width = width(groups.iter().map(|group| group.group_id.as_str()), MIN_WIDTH);
    let row = |id, group_type, protocol| line(&[(id, width), (group_type, width), (protocol, width)]);
    // Kafka's rows end with a blank, the title does not.
    let rows = groups.iter().map(|it| row(&it.group_id, listing::type_name(&it.group_type), &it.protocol_type) + " ");
    std::iter::once(row("GROUP", "TYPE", "PROTOCOL")).chain(rows).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: GroupsArgs,
    }

    fn parsed(line: &str) -> GroupsArgs {
        let words = ["g", "--bootstrap-server", "h:1"].into_iter().chain(line.split_whitespace());
        Line::try_parse_from(words).unwrap().args
    }

    fn group(id: &str, group_type: &str, protocol: &str) -> ListedGroup {
        ListedGroup {
            group_id: id.to_owned(),
            group_type: group_type.to_owned(),
            protocol_type: protocol.to_owned(),
            ..ListedGroup::default()
        }
    }

    fn listed(line: &str) -> Vec<&'static str> {
        let args = parsed(line);
        let all = [
            ("c", "Classic", "consumer"),
            ("n", "Consumer", "consumer"),
            ("w", "Classic", "connect"),
            ("s", "Share", "share"),
        ];
        let listed = all.into_iter().filter(|(id, kind, protocol)| args.includes(&group(id, kind, protocol)));
        listed.map(|(id, ..)| id).collect()
    }

    #[test]
    fn invalid_combinations_are_rejected_with_kafkas_messages() {
        for (line, words) in [
            ("", "Command must include exactly one action: --list."),
            ("--list --consumer --share", "Option \"[consumer]\" can't be used with option \"[share]\""),
            (
                "--list --consumer --group-type classic",
                "Option \"[consumer]\" can't be used with option \"[group-type]\"",
            ),
        ] {
            assert_eq!(parsed(line).check(), Err(Failure::Usage(words.to_owned())), "{line}");
        }
        assert!(parsed("--list --group-type classic --protocol consumer").check().is_ok());
        assert!(parsed("--list --group-type foo").check().is_err());
    }

    #[test]
    fn groups_are_selected_by_type_and_protocol() {
        assert_eq!(listed("--list"), ["c", "n", "w", "s"]);
        assert_eq!(listed("--list --consumer"), ["c", "n"]);
        assert_eq!(listed("--list --share"), ["s"]);
        assert_eq!(listed("--list --streams"), Vec::<&str>::new());
        assert_eq!(listed("--list --group-type CLASSIC"), ["c", "w"]);
        assert_eq!(listed("--list --group-type classic --protocol connect"), ["w"]);
    }

    #[test]
    fn the_table_equals_that_of_apache_kafka() {
        assert_eq!(
            lines(&[group("g", "Classic", "consumer")]),
            [
                "GROUP                TYPE                 PROTOCOL            ",
                "g                    Classic              consumer             ",
            ]
        );
    }
}
