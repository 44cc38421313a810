//! The scripts of Apache Kafka's `bin` folder, and what each of them does here.

use std::ffi::OsString;
use std::path::Path;

use crate::commands::KAFKA_TOOLS;

/// Scripts that stand for commands with other names, without `.sh`.
const RENAMED: [(&str, &str); 2] = [("kafka-server-start", "server"), ("kafka-server-stop", "stop")];

const CONNECT: &str = "run the script of Apache Kafka, which works with a Yeoul broker";
const CONNECT_WORKER: &str =
    "run the script of Apache Kafka, which works with a Yeoul broker. For an example, see examples/database/README.md";
const MIRROR_MAKER: &str = "run the script of Apache Kafka, which works with a Yeoul broker. See docs/how-to/operate/migration.md#copy-an-older-cluster";

/// Scripts that Yeoul does not support yet, without `.sh`, and what to use instead.
const UNSUPPORTED: [(&str, &str); 10] = [
    ("connect-distributed", CONNECT_WORKER),
    ("connect-internal-topics", CONNECT),
    ("connect-mirror-maker", MIRROR_MAKER),
    ("connect-plugin-path", CONNECT),
    ("connect-standalone", CONNECT_WORKER),
    ("kafka-jmx", "set yeoul.http.listener and read the metrics over HTTP"),
    ("kafka-metadata-shell", "use kafka-dump-log.sh --cluster-metadata-decoder"),
    ("kafka-replica-verification", "use kafka-topics.sh --describe, which shows the replicas in sync"),
    ("kafka-run-class", "call the script of the tool, for example kafka-topics.sh"),
    ("trogdor", "run the script of Apache Kafka, which works with a Yeoul broker"),
];

/// The command that a script stands for: `topics` for `kafka-topics.sh`.
pub fn command_called(script: &str) -> Option<&'static str> {
    let script = bare(script);
    let renamed = RENAMED.iter().find(|(name, _)| *name == script).map(|(_, command)| *command);
    let tool = script.strip_prefix("kafka-").and_then(|name| KAFKA_TOOLS.into_iter().find(|tool| *tool == name));
    renamed.or(tool)
}

/// Why a script does nothing yet, and what to use instead; none for the others.
pub fn unsupported(script: &str) -> Option<String> {
    let (_, instead) = UNSUPPORTED.iter().find(|(name, _)| *name == bare(script))?;
    Some(format!("Yeoul does not support {script} yet: {instead}."))
}

/// Whether this is the name of a script of Kafka's, with or without `.sh`.
pub fn is_script(name: &str) -> bool {
    command_called(name).is_some() || unsupported(name).is_some()
}

/// The name of the script of Kafka's by which the program was called, if it was.
pub fn script(arguments: &[OsString]) -> Option<&str> {
    let name = Path::new(arguments.first()?).file_name()?.to_str()?;
    is_script(name).then_some(name)
}

/// Whether this process was called by the name of a script of Kafka's, and so does what Kafka's script does in every
/// detail.
pub fn is_called_as_script() -> bool {
    script(&std::env::args_os().take(1).collect::<Vec<_>>()).is_some()
}

/// Whether the user has typed `produce` or `consume`, and not the longer name of Kafka's tool.
pub fn is_called_by_short_name(short: &str) -> bool {
    let name = std::env::args_os().skip(1).find(|word| word.to_string_lossy().contains(short));
    !is_called_as_script() && name.is_some_and(|name| name == short)
}

/// The names of all scripts without `.sh`.
pub fn names() -> impl Iterator<Item = String> {
    let tools = KAFKA_TOOLS.into_iter().map(|command| format!("kafka-{command}"));
    let others = RENAMED.iter().chain(&UNSUPPORTED).map(|(name, _)| (*name).to_owned());
    tools.chain(others)
}

fn bare(script: &str) -> &str {
    script.strip_suffix(".sh").unwrap_or(script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_stands_for_a_command_with_and_without_its_ending() {
        assert_eq!(command_called("kafka-topics.sh"), Some("topics"));
        assert_eq!(command_called("kafka-console-producer"), Some("console-producer"));
        assert_eq!(command_called("kafka-server-start.sh"), Some("server"));
        assert_eq!(command_called("yeoul"), None);
        assert_eq!(command_called("topics"), None);
    }

    #[test]
    fn each_of_kafkas_44_scripts_is_a_command_or_says_what_to_use_instead() {
        let names: Vec<String> = names().collect();
        assert_eq!(names.len(), 44);
        assert!(names.iter().all(|name| command_called(name).is_some() != unsupported(name).is_some()));
        let said = unsupported("kafka-jmx.sh").unwrap_or_default();
        assert!(said.starts_with("Yeoul does not support kafka-jmx.sh yet: set yeoul.http.listener"), "{said}");
    }
}
