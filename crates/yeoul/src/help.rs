//! The lists of commands in the help. Clap has only one heading for all commands, so this module writes the lists.

use clap::Command;
use yeoul_tools::scripts::is_called_as_script;
use yeoul_tools::{HELP, KAFKA_TOOLS};

/// The headings of `yeoul --help`, with their commands in the order of the list.
const FIRST_PAGE: [(&str, &str); 3] = [
    ("Start", "demo server status profile"),
    ("Records", "produce consume get put sql erase"),
    ("Manage", "topics groups lag schemas backup"),
];

/// The commands that `yeoul help all` adds, besides Kafka's tools.
const OPERATE: &str = "stop local-cluster security users views lake rebalance scrub cache plan migrate wait health install-tools completion";

const TOPIC_VERBS: [(&str, &str); 5] = [
    ("list", "List topics"),
    ("describe", "Show the partitions and the configs of a topic"),
    ("create", "Create a topic"),
    ("alter", "Set a --config, or add --partitions; new partitions need --execute"),
    ("delete", "Delete a topic; needs --execute"),
];

const GROUP_VERBS: [(&str, &str); 8] = [
    ("list", "List groups of all types"),
    ("describe", "Show the offsets and the lag of a group, or its --members"),
    ("skip", "Move a running group past records, and save them in another topic; needs --execute"),
    ("reset-offsets", "Move the offsets of a group without members; needs --execute"),
    ("reserve", "Keep other applications out of a group"),
    ("release", "End a reservation"),
    ("alter", "Set a --config of a group"),
    ("delete", "Delete a group with its offsets; needs --execute"),
];

/// Gives the program its first page of help, or the page with all commands.
pub fn with_pages(program: Command, shows_all: bool) -> Command {
    let mut sections = Vec::from(FIRST_PAGE.map(|(heading, names)| (heading, Vec::from_iter(names.split(' ')))));
    if shows_all {
        let mut tools = KAFKA_TOOLS.to_vec();
        tools.sort_unstable();
        sections.push(("Operate", OPERATE.split(' ').collect()));
        sections.push(("Kafka's tools", tools));
    }

    let about = |name: &str| program.find_subcommand(name)?.get_about().map(ToString::to_string);
    let mut lists = String::new();
    for (heading, names) in sections {
        let rows = Vec::from_iter(names.into_iter().map(|name| (name, about(name).unwrap_or_default())));
        lists += &list(&program, heading, &rows);
    }

    let last_line = if shows_all { "" } else { "\n\nFor Kafka's tools and all other commands: yeoul help all" };
    let template = HELP.replace("{all-args}", &format!("{lists}{}{last_line}", options(&program)));
    program.help_template(template).mut_subcommands(with_verbs)
}

/// Starts the help of a noun with its verbs. Kafka's scripts have none.
fn with_verbs(noun: Command) -> Command {
    let header = noun.get_styles().get_header();
    let (verbs, flags) = match noun.get_name() {
        _ if is_called_as_script() => return noun,
        "topics" => (list(&noun, "Verbs", &TOPIC_VERBS), "{all-args}".to_owned()),
        "groups" => (
            list(&noun, "Verbs", &GROUP_VERBS),
            "{all-args}\n\nFor the flags of another verb than list: yeoul groups VERB --help".to_owned(),
        ),
        "backup" | "schemas" | "profile" | "views" => {
            (format!("{header}Commands:{header:#}\n{{subcommands}}\n\n"), options(&noun))
        }
        _ => return noun,
    };
    noun.help_template(HELP.replace("Examples:", &format!("{verbs}Examples:")).replace("{all-args}", &flags))
}

/// Formats names and their descriptions in the style of `command`. The text ends with an empty line.
fn list(command: &Command, heading: &str, rows: &[(&str, impl AsRef<str>)]) -> String {
    let header = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or_default();

    let lines = rows.iter().map(|(name, about)| format!("  {literal}{name:width$}{literal:#}  {}\n", about.as_ref()));
    format!("{header}{heading}:{header:#}\n{}\n", String::from_iter(lines))
}

/// Returns the part of a template that lists all flags under one heading.
fn options(command: &Command) -> String {
    let header = command.get_styles().get_header();
    format!("{header}Options:{header:#}\n{{options}}")
}
