//! `yeoul profile`: remembers the address and the client settings of a cluster under a name.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use config::Properties;
use config::keys::client::{BOOTSTRAP_SERVERS, SECURITY_PROTOCOL};
use serde_json::json;
use yeoul_tools::HELP;
use yeoul_tools::connection::{DEFAULT_BROKER, read_properties};
use yeoul_tools::profile_settings::is_allowed;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::table::{Form, Table};

use crate::private_files::property_line;
use crate::profiles::{Profiles, servers_in, variable};
use crate::target_cluster::{PROFILE_VARIABLE, SERVERS_VARIABLE};

const EXAMPLES: &str = "\
  yeoul profile add live --bootstrap-server one:9092,two:9092 --command-config client.properties
  yeoul status --profile live
  yeoul profile use live";

/// The arguments of `profile`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct ProfileArgs {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Save an address and a copy of the login, in a file that only you can read
    #[command(help_template = HELP, before_help = EXAMPLES)]
    Add(Add),
    /// Choose the profile of all commands that name no cluster
    #[command(help_template = HELP, before_help = "yeoul profile use live\n  yeoul profile use --none")]
    Use {
        /// Name of the profile
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile, and connect to 127.0.0.1:9092 again
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the profiles, without their credentials
    #[command(help_template = HELP, before_help = "yeoul profile list")]
    List(Form),
    /// Delete a profile. The cluster does not change
    #[command(help_template = HELP, before_help = "yeoul profile remove live", alias = "delete")]
    Remove {
        /// Name of the profile
        name: String,
    },
}

// The fields do not have the names of their flags, because the current profile would fill such fields.
#[derive(Args, Debug)]
struct Add {
    /// Name of the profile
    name: String,
    /// Brokers to connect to first [default: bootstrap.servers of --command-config]
    #[arg(long = "bootstrap-server", value_name = "HOST:PORT")]
    servers: Option<String>,
    /// Properties file with client settings; those for the connection and the login are copied
    #[arg(long = "command-config", value_name = "FILE")]
    settings: Option<PathBuf>,
    /// Catalog of the cluster's lake; `yeoul sql` sends the profile's login to no other catalog
    #[arg(long, value_name = "URL")]
    catalog: Option<String>,
    /// Also use it for all commands that name no cluster
    #[arg(long = "use")]
    is_used: bool,
    /// Overwrite a profile with this name
    #[arg(long)]
    replace: bool,
}

/// Runs the command.
pub fn run(args: &ProfileArgs) -> Result<(), Failure> {
    let profiles = Profiles::of_user();
    match &args.action {
        None => list(&profiles, Form::default()),
        Some(Action::List(form)) => list(&profiles, *form),
        Some(Action::Add(args)) => add(&profiles, args),
        Some(Action::Use { none: true, .. }) => choose(&profiles, None),
        Some(Action::Use { name, .. }) => choose(&profiles, name.as_deref()),
        Some(Action::Remove { name }) => {
            profiles.remove(name)?;
            say(format_args!("Removed the profile `{name}`."));
            if profiles.current()?.as_ref() == Some(name) { choose(&profiles, None) } else { Ok(()) }
        }
    }
}

fn add(profiles: &Profiles, args: &Add) -> Result<(), Failure> {
    let name = &args.name;
    let file = profiles.file(name)?;

    let mut settings = args.settings.as_deref().map(read_properties).transpose()?.unwrap_or_default();
    let omitted = Vec::from_iter(settings.iter().map(|(key, _)| key).filter(|key| !is_allowed(key))).join(", ");
    settings.retain(is_allowed);
    if let Some(servers) = &args.servers {
        settings.set(BOOTSTRAP_SERVERS.name, servers);
    }
    if let Some(url) = &args.catalog {
        settings.set(config::CATALOG_URL, url);
    }

    let missing = || Failure::Usage("A profile needs an address. Add --bootstrap-server HOST:PORT.".to_owned());
    let servers = servers_in(&settings).ok_or_else(missing)?;
    if !servers.contains("${") && client::bootstrap_addresses(&servers).any(|address| address.is_err()) {
        return Err(Failure::Usage(format!("Invalid address `{servers}`. Write HOST:PORT, separated by commas.")));
    }

    let content = content(&settings, &std::env::current_dir()?);
    if !args.replace && file.exists() && std::fs::read(&file)? != content.as_bytes() {
        return Err(Failure::Failed(format!("The profile `{name}` exists. Choose another name, or add --replace.")));
    }
    profiles.write(name, &content)?;
    say(format_args!("Saved the profile `{name}` in {}", file.display()));
    if !omitted.is_empty() {
        say(format_args!(
            "A profile has only the connection and the login, so it omits: {omitted}. \
             To use these, give a command the original file with --command-config."
        ));
    }

    if args.is_used {
        return choose(profiles, Some(name));
    }
    say(format_args!("Try `yeoul status --profile {name}`. To make it the default, run `yeoul profile use {name}`."));
    Ok(())
}

/// Returns the text of a profile. The paths of its stores no longer depend on the working `directory`.
fn content(settings: &Properties, directory: &Path) -> String {
    let line = |(key, value): (&str, &str)| {
        let is_path = key.ends_with(".location") && !value.is_empty() && !value.starts_with("${");
        let value = if is_path { directory.join(value).display().to_string() } else { value.to_owned() };
        property_line((key, &value))
    };
    settings.iter().map(line).collect()
}

fn choose(profiles: &Profiles, name: Option<&str>) -> Result<(), Failure> {
    let servers = match name {
        Some(name) => profiles.read(name)?.servers,
        None => DEFAULT_BROKER.to_owned(),
    };

    profiles.set_current(name)?;
    say(format_args!("Commands that name no cluster now connect to {servers}."));
    warn_of_variables();
    Ok(())
}

fn warn_of_variables() {
    let set = [SERVERS_VARIABLE, PROFILE_VARIABLE].into_iter().find_map(|name| Some((name, variable(name)?)));
    if let Some((name, value)) = set {
        say(format_args!("In this shell, {name}={value} overrides the current profile."));
    }
}

fn list(profiles: &Profiles, form: Form) -> Result<(), Failure> {
    let current = profiles.current()?;
    let names = profiles.names()?;

    let mut table = Table::new(&["PROFILE", "CURRENT", "BOOTSTRAP-SERVERS", "PROTOCOL", "PROBLEM"]);
    for name in &names {
        let profile = profiles.read(name).map_err(Failure::into_reason);
        let servers = profile.as_ref().ok().map(|it| &it.servers);
        let protocol = profile.as_ref().ok().map(|it| it.settings.text(SECURITY_PROTOCOL).unwrap_or("PLAINTEXT"));
        let is_current = current.as_ref() == Some(name);
        table.add([json!(name), json!(is_current), json!(servers), json!(protocol), json!(profile.as_ref().err())]);
    }

    stdout().write_text(table.show_plainly(form.output))?;
    if names.is_empty() {
        say(format_args!("Add a profile with `yeoul profile add NAME --bootstrap-server HOST:PORT`."));
    }
    warn_of_variables();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_keeps_each_value_and_works_in_every_directory() {
        let kept = [("a=b", "여울\n\\\"x\""), ("b.location", "/ca.crt"), ("c.location", "${env:CA}")];
        let settings: Properties = kept.into_iter().chain([("d.location", "ca.crt")]).collect();
        let copy = Properties::read("copy", content(&settings, Path::new("/here")).as_bytes()).unwrap();
        assert!(copy.iter().eq(kept.into_iter().chain([("d.location", "/here/ca.crt")])));
    }
}
