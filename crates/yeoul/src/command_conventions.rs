//! Checks the conventions of the command line on every command.

use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::{Arg, Command};
use yeoul_tools::java::kafka_syntax;

use crate::command_line::{imitates_kafka, normalized, program};
use crate::help::with_pages;

/// Each short form, and whether it shows only a preview until `--execute`.
const SHORT_FORMS: [(&str, bool); 21] = [
    ("produce t", false),
    ("consume t", false),
    ("topics list", false),
    ("topics describe t", false),
    ("topics create t", false),
    ("topics alter t --config a=b", false),
    ("topics alter t --partitions 2", true),
    ("topics delete t", true),
    ("configs t", false),
    ("groups list", false),
    ("groups describe g", false),
    ("groups skip g --to-latest --save-to t", true),
    ("groups reset-offsets g --all-topics --to-earliest", true),
    ("groups reserve g --owner o", false),
    ("groups release g", false),
    ("groups alter g --config a=b", false),
    ("groups delete g", true),
    ("backup verify t", false),
    ("backup restore t", false),
    ("backup deleted", false),
    ("backup purge t", true),
];

/// The page that describes all commands in a table, one row for each.
const PAGE: &str = include_str!("../../../docs/reference/commands.md");

/// A command without subcommands, and the words that select it.
struct Leaf {
    path: Vec<String>,
    command: Command,
}

impl Leaf {
    fn name(&self) -> String {
        self.path.join(" ")
    }

    fn has(&self, flag: &str) -> bool {
        self.flags().any(|arg| arg.get_long() == Some(flag))
    }

    fn flags(&self) -> impl Iterator<Item = &Arg> {
        self.command.get_arguments().filter(|arg| !arg.is_hide_set())
    }

    fn examples(&self) -> String {
        self.command.get_before_help().map(ToString::to_string).unwrap_or_default()
    }

    /// Returns the cells of the command's row in `docs/reference/commands.md`, without the name.
    fn row(&self) -> Vec<&'static str> {
        let begin = format!("| `{}` |", self.name());
        let row = PAGE.lines().find_map(|line| line.strip_prefix(&begin));
        let row = row.unwrap_or_else(|| panic!("docs/reference/commands.md has no row for `{}`", self.name()));
        row.trim().trim_end_matches('|').split('|').map(str::trim).collect()
    }
}

fn all() -> Command {
    let mut all = program();
    all.build();
    all
}

/// Returns all commands that run without a subcommand.
fn leaves() -> Vec<Leaf> {
    let mut found = Vec::new();
    collect(&[], &all(), &mut found);
    found
}

fn collect(path: &[String], command: &Command, found: &mut Vec<Leaf>) {
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        let path = [path, &[inner.get_name().to_owned()]].concat();
        collect(&path, inner, found);
        if !inner.has_subcommands() || path == ["lake"] || path == ["backup"] {
            found.push(Leaf { path, command: inner.clone() });
        }
    }
}

/// Returns the calls of this program in the examples, without pipes, substitutions and redirections.
fn calls(examples: &str) -> Vec<Vec<String>> {
    let lines = examples.replace("\\\n", " ");
    let call = |line: &str| {
        let line = line.replace("$(yeoul storage random-uuid)", "4L6g3nShT-eMCtK--X86sw");
        let line = line.rsplit(" | ").next().unwrap_or_default().trim().replace("source <(", "").replace(')', "");
        let is_ours = line.starts_with("yeoul ") || line.starts_with("kafka-");
        let line = line.split(" < ").next().unwrap_or_default().split(" > ").next().unwrap_or_default();
        is_ours.then(|| words(line))
    };
    lines.lines().filter_map(call).collect()
}

/// Splits a line into words. Blanks in quotes do not separate words.
fn words(line: &str) -> Vec<String> {
    let parts = line.split('\'').enumerate();
    let marked: String =
        parts.map(|(at, part)| if at % 2 == 1 { part.replace(' ', "\0") } else { part.to_owned() }).collect();
    marked.split_whitespace().map(|word| word.replace('\0', " ")).collect()
}

fn typed(line: &str) -> Vec<OsString> {
    format!("yeoul {line}").split(' ').map(OsString::from).collect()
}

/// Returns what `yeoul --help` or `yeoul NOUN --help` prints.
fn help(line: &str, shows_all: bool) -> String {
    let error = kafka_syntax::matches(with_pages(program(), shows_all), &normalized(typed(line))).unwrap_err();
    error.to_string()
}

/// Returns the first word of each row between the headings `first` and `end`.
fn listed<'a>(help: &'a str, first: &str, end: &str) -> Vec<&'a str> {
    let lines = help.lines().skip_while(|line| *line != first).take_while(|line| *line != end);
    lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect()
}

#[test]
fn the_first_page_has_15_commands_and_names_the_second() {
    let page = help("--help", false);
    assert_eq!(listed(&page, "Start:", "Options:").len(), 15, "{page}");
    assert!(page.trim_end().ends_with("yeoul help all"), "{page}");
}

#[test]
fn the_second_page_lists_each_command() {
    let page = help("help all", true);
    let program = program();
    let names = listed(&page, "Start:", "Options:").into_iter();
    let found: BTreeSet<&str> = names.map(|name| program.find_subcommand(name).expect(name).get_name()).collect();
    assert_eq!(found, program.get_subcommands().map(Command::get_name).collect::<BTreeSet<_>>());
}

#[test]
fn the_help_of_a_noun_starts_with_its_verbs() {
    for (noun, heading) in [("topics", "Verbs:"), ("groups", "Verbs:"), ("backup", "Commands:")] {
        let page = help(&format!("{noun} --help"), false);
        assert_eq!(page.lines().nth(2), Some(heading), "{page}");

        let verbs = listed(&page, heading, "Examples:");
        for (line, _) in SHORT_FORMS.iter().filter(|(line, _)| line.starts_with(noun)) {
            assert!(verbs.contains(&line.split(' ').nth(1).unwrap()), "{line}: {page}");
        }
    }
}

#[test]
fn short_forms_have_the_exit_codes_of_own_commands_and_previews_accept_execute() {
    for (line, is_preview) in SHORT_FORMS {
        let valid = typed(&if is_preview { format!("{line} --execute") } else { line.to_owned() });
        assert!(kafka_syntax::matches(program(), &normalized(valid.clone())).is_ok(), "{line}");

        let invalid = typed(&format!("{line} --nonsense"));
        assert!(kafka_syntax::matches(program(), &normalized(invalid.clone())).is_err(), "{line}");

        assert!(!imitates_kafka(&valid, &normalized(valid.clone())), "{line}");
        // `configs t --nonsense` has no verb, so it is no short form.
        assert_eq!(imitates_kafka(&invalid, &normalized(invalid.clone())), line == "configs t", "{line}");
    }
}

#[test]
fn help_starts_with_a_description_and_examples() {
    for leaf in leaves() {
        let name = leaf.name();
        let examples = leaf.examples();
        let about = leaf.command.get_about().map(ToString::to_string).unwrap_or_default();
        assert!(!about.is_empty() && !about.ends_with('.'), "{name}: {about}");
        assert!(examples.contains(&format!("yeoul {}", leaf.path[0])), "{name} has no example");
        let help = leaf.command.clone().render_help().to_string();
        assert_eq!(help.lines().nth(2), Some("Examples:"), "the help of {name} does not start with examples:\n{help}");
        let last = leaf.path.last().expect("it has a name");
        assert!(examples.contains(last.as_str()), "{name} needs its own example");
    }
}

#[test]
fn every_example_can_be_parsed() {
    let top = all().get_before_help().map(ToString::to_string).unwrap_or_default();
    let examples = leaves().iter().map(Leaf::examples).chain([top]).collect::<Vec<_>>().join("\n");
    let calls = calls(&examples);
    assert!(calls.len() > 80, "only {} calls were found", calls.len());
    for call in calls {
        let line = normalized(call.iter().map(Into::into).collect());
        assert!(program().try_get_matches_from(line).is_ok(), "{}", call.join(" "));
    }
}

#[test]
fn every_flag_has_a_help_text() {
    for leaf in leaves() {
        for arg in leaf.flags() {
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            assert!(!help.is_empty() && !help.ends_with('.'), "{} {}: {help}", leaf.name(), arg.get_id());
        }
    }
}

#[test]
fn every_command_with_a_bootstrap_server_accepts_a_client_config_file() {
    for leaf in leaves().iter().filter(|leaf| leaf.has("bootstrap-server")) {
        assert!(leaf.has("command-config"), "{}", leaf.name());
        assert!(leaf.has("profile") || leaf.name() == "profile add", "{}", leaf.name());
    }
}

#[test]
fn docs_commands_md_lists_the_output_and_exit_codes_of_every_command() {
    for leaf in leaves() {
        let [form, _] = leaf.row()[..] else { panic!("{}: a row has three cells", leaf.name()) };
        let has_form = leaf.has("output");
        assert_eq!(has_form, !form.starts_with("as text: "), "{}: {form}", leaf.name());
    }
    let known: Vec<String> = leaves().iter().map(Leaf::name).collect();
    let rows = PAGE.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
    for (name, _) in rows.filter(|(name, _)| known.iter().any(|it| it.split(' ').next() == name.split(' ').next())) {
        let plain = name.split(" --").next().unwrap_or_default();
        assert!(
            known.iter().any(|it| it == plain),
            "docs/reference/commands.md lists `{name}`, which is not a command"
        );
    }
}

#[test]
fn each_flag_with_an_address_has_a_rule_for_the_login_of_a_profile() {
    let checked = ["bootstrap_server", "bootstrap_controller", "http", "schema_registry", "catalog"];
    let without_login = ["from", "advertised_url", "source", "metrics"];
    for leaf in leaves().iter().filter(|leaf| leaf.has("profile")) {
        for flag in leaf.flags() {
            let id = flag.get_id().as_str();
            let values = flag.get_value_names().unwrap_or_default();
            if values.iter().any(|value| ["URL", "HOST:PORT"].contains(&value.as_str())) {
                assert!(
                    checked.contains(&id) || without_login.contains(&id),
                    "{}: check {id} in target_cluster",
                    leaf.name()
                );
            }
        }
    }
}
