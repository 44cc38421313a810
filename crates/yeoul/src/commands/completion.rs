//! `yeoul completion`: prints the completion script for a shell.

use std::io::Write;

use clap::Args;
use clap_complete::{Shell, generate};
use yeoul_tools::HELP;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::records;

use crate::command_line::program;

const EXAMPLES: &str = "\
  source <(yeoul completion bash)
  yeoul completion bash > /usr/share/bash-completion/completions/yeoul
  yeoul completion zsh > /usr/local/share/zsh/site-functions/_yeoul
  yeoul completion fish > ~/.config/fish/completions/yeoul.fish";

/// The shell that the script is for.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct CompletionArgs {
    /// The shell that you use
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

/// Prints the completion script.
pub fn run(args: &CompletionArgs) -> Result<(), Failure> {
    Ok(records().write_all(&script(args.shell))?)
}

fn script(shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    generate(shell, &mut program(), "yeoul", &mut script);
    script
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clap::Command;

    use super::*;

    /// Counts in how many commands each flag exists.
    fn count(command: &Command, counts: &mut BTreeMap<String, usize>) {
        let flags = command.get_arguments().filter(|arg| !arg.is_hide_set());
        for flag in flags.filter_map(|arg| arg.get_long()) {
            *counts.entry(flag.to_owned()).or_default() += 1;
        }
        for inner in command.get_subcommands() {
            count(inner, counts);
        }
    }

    #[test]
    fn the_script_of_every_shell_contains_every_flag_of_every_command() {
        let mut all = program();
        all.build();
        let mut counts = BTreeMap::new();
        count(&all, &mut counts);
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = String::from_utf8(script(shell)).unwrap();
            let script = script.replace(" -l ", " --");
            let words: Vec<&str> = script.split([' ', '(', ')', '"', '\'', '[', '=', '+', '*', '\n']).collect();
            for (flag, count) in &counts {
                let found = words.iter().filter(|word| word.strip_prefix("--") == Some(flag)).count();
                assert!(found >= *count, "{shell}: {flag} is in the script {found} times, not {count}");
            }
        }
    }
}
