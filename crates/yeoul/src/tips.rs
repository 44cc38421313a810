//! Tips for command lines that newcomers and users of old Kafka releases try.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Words that are not commands, and the command for the same task.
const COMMANDS: [(&[&str], &str); 13] = [
    (&["start", "run", "serve", "broker", "up", "kafka"], "yeoul server"),
    (&["shutdown", "down", "kill"], "yeoul stop"),
    (&["ping", "info", "brokers"], "yeoul status"),
    (&["producer", "send", "publish", "write", "pub"], "yeoul produce"),
    (&["consumer", "read", "receive", "subscribe", "tail", "sub"], "yeoul consume"),
    (&["create", "create-topic"], "yeoul topics create NAME"),
    (&["list", "ls", "list-topics"], "yeoul topics list"),
    (&["describe"], "yeoul topics describe NAME"),
    (&["format", "init"], "yeoul storage format"),
    (&["restore"], "yeoul backup restore"),
    (&["verify"], "yeoul backup verify"),
    (&["deleted", "undelete"], "yeoul backup deleted"),
    (&["context", "login", "use"], "yeoul profile"),
];

/// Flags that Kafka has removed, and the flag to use instead.
const OLD_FLAGS: [&str; 3] = ["--zookeeper", "--broker-list", "--bootstrap-servers"];

/// Flags that `yeoul server` does not have, but that users of Apache Kafka and of other servers expect.
const SERVER_FLAGS: [(&[&str], &str); 3] = [
    (&["-p"], "use '--port PORT'"),
    (&["-c", "--config", "--config-file"], "write the properties file without a flag: 'yeoul server FILE'"),
    (&["-X", "-D"], "omit the options of the Java virtual machine, because Yeoul does not run on Java"),
];

/// Replaces the suggestion of clap to write `--` before an unknown flag of `yeoul server`. The flag would become the
/// name of the properties file.
pub fn add_for_server(error: &mut clap::Error) {
    let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg) else { return };
    if error.kind() != ErrorKind::UnknownArgument {
        return;
    }

    let tip = SERVER_FLAGS.iter().find(|(flags, _)| flags.contains(&flag.as_str()));
    error.remove(ContextKind::Suggested);
    if let Some((_, tip)) = tip {
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
}

/// Points from `yeoul cluster`, which replaces Kafka's tool, to the command that runs a cluster.
pub fn add_for_cluster(error: &mut clap::Error) {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return add(error);
    }
    let tip = "to run a cluster on this machine, use 'yeoul local-cluster'";
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}

/// Answers `yeoul backup now`, and other attempts to start a backup.
pub fn add_for_backup(error: &mut clap::Error) {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else { return add(error) };
    if !["now", "start", "run", "create"].contains(&word.as_str()) {
        return;
    }

    let tip = "the brokers copy continuously. To wait until they have copied all records, use 'yeoul backup wait'";
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}

/// Answers `yeoul produce TOPIC FILE`, whose second word has become another `--topic`.
pub fn add_for_produce(error: &mut clap::Error) {
    let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg) else { return };
    if error.kind() != ErrorKind::ArgumentConflict || !flag.starts_with("--topic") {
        return add(error);
    }
    let tip = "name one topic. To send a file, use 'yeoul produce TOPIC < FILE'";
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}

/// Adds a tip to clap's error if this is a known word.
/// It replaces the suggestions of clap, which compare only the spelling.
pub fn add(error: &mut clap::Error) {
    let Some(tip) = tip(error) else { return };
    error.remove(ContextKind::SuggestedSubcommand);
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}

fn tip(error: &clap::Error) -> Option<String> {
    let text = |kind: ContextKind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let word = text(ContextKind::InvalidSubcommand)?;
            let (_, command) = COMMANDS.iter().find(|(words, _)| words.contains(&word))?;
            Some(format!("use '{command}'"))
        }
        ErrorKind::UnknownArgument => {
            let flag = text(ContextKind::InvalidArg)?;
            OLD_FLAGS.contains(&flag).then(|| "use '--bootstrap-server HOST:PORT'".to_owned())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::{CommandFactory, Parser};

    use super::*;
    use crate::{Cli, command_line};
    use yeoul_tools::java::kafka_syntax;

    fn error(line: &str) -> String {
        let words = command_line::normalized(line.split(' ').map(OsString::from).collect());
        let mut error = kafka_syntax::parse::<Cli>(Cli::command(), &words).unwrap_err();
        add(&mut error);
        error.to_string()
    }

    #[test]
    fn a_word_that_newcomers_try_leads_to_the_command() {
        assert!(error("yeoul start").contains("tip: use 'yeoul server'\n"));
        assert!(!error("yeoul start").contains("similar"));
        assert!(error("yeoul create").contains("tip: use 'yeoul topics create NAME'\n"));
        assert!(error("yeoul restore").contains("tip: use 'yeoul backup restore'\n"));
        assert!(error("yeoul backups").contains("'backup'"));
        // Clap suggests commands with a similar name.
        assert!(error("yeoul topic").contains("'topics'"));
    }

    #[test]
    fn no_word_with_a_tip_is_a_command_and_each_tip_names_one() {
        let program = Cli::command();
        for (words, tip) in COMMANDS {
            assert!(words.iter().all(|word| program.find_subcommand(word).is_none()), "{words:?}");
            let command = tip.split(' ').nth(1).unwrap_or_default();
            assert!(program.find_subcommand(command).is_some(), "{tip}");
        }
    }

    #[test]
    fn removed_flags_lead_to_the_flag_for_the_address() {
        for line in [
            "yeoul topics --list --zookeeper localhost:2181",
            "yeoul topics list --zookeeper localhost:2181",
            "yeoul groups describe g --zookeeper localhost:2181",
            "yeoul consume --topic t --zookeeper localhost:2181",
            "yeoul produce --topic t --broker-list localhost:9092",
            "yeoul produce --topic t --broker-list=localhost:9092",
        ] {
            let text = error(line);
            assert!(text.contains("tip: use '--bootstrap-server HOST:PORT'\n"), "{line}: {text}");
        }
    }

    #[test]
    fn a_file_behind_the_topic_leads_to_the_redirection() {
        let words = command_line::normalized(["yeoul", "produce", "t", "t.jsonl"].map(OsString::from).into());
        let mut error = kafka_syntax::parse::<Cli>(Cli::command(), &words).unwrap_err();
        add_for_produce(&mut error);
        assert!(error.to_string().contains("< FILE"), "{error}");
    }

    #[test]
    fn an_attempt_to_start_a_backup_leads_to_the_wait() {
        for word in ["now", "start"] {
            let mut error = Cli::try_parse_from(["yeoul", "backup", word]).unwrap_err();
            add_for_backup(&mut error);
            assert!(error.to_string().contains("'yeoul backup wait'"), "{error}");
        }
    }

    #[test]
    fn flags_of_other_servers_get_useful_tips() {
        let message = |flag: &str| {
            let mut error = Cli::try_parse_from(["yeoul", "server", flag, "1"]).unwrap_err();
            add_for_server(&mut error);
            error.to_string()
        };
        for (flag, tip) in [
            ("-p", "--port"),
            ("--config", "without a flag"),
            ("-Xmx1G", "not run on Java"),
            ("-Dx=y", "not run on Java"),
            ("--prot", "--port"),
        ] {
            let message = message(flag);
            assert!(message.contains(tip) && !message.contains("'-- "), "{message}");
        }
        assert!(!message("--nonsense").contains("tip:"));
    }
}
