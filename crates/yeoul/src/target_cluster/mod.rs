//! Chooses the cluster and the credentials of every command that has `--bootstrap-server`.
//!
//! The program parses its command line twice. The first result shows what the user has typed, in any spelling. The
//! second time, the choice is the default of `--bootstrap-server` and `--command-config`. So no command knows profiles.

mod typed;

use std::ffi::OsStr;
use std::fmt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use clap::{Arg, Command};
use yeoul_tools::connection::DEFAULT_BROKER;
use yeoul_tools::terminal::failure::{Failure, say};

use crate::profiles::{Profile, Profiles, read_settings, servers_in, variable};
pub use typed::TypedCommand;

pub const PROFILE_VARIABLE: &str = "YEOUL_PROFILE";
pub const SERVERS_VARIABLE: &str = "YEOUL_BOOTSTRAP_SERVER";

/// Clap's ids of the flags.
const SERVERS: &str = "bootstrap_server";
const SETTINGS: &str = "command_config";
const PROFILE: &str = "profile";

const REGISTRY_URL: &str = "schema.registry.url";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// Adds `--profile` beside each `--bootstrap-server`, which becomes optional.
pub fn with_profile_flag(command: Command) -> Command {
    let command = command.mut_subcommands(with_profile_flag);
    let Some(servers) = command.get_arguments().find(|flag| flag.get_id() == SERVERS).cloned() else { return command };

    let profile = Arg::new(PROFILE)
        .long(PROFILE)
        .value_name("NAME")
        .help("Take the address and the client settings from this profile; see `yeoul profile`")
        .help_heading(servers.get_help_heading().map(|_| yeoul_tools::connection::CLUSTER))
        .global(servers.is_global_set());
    command.mut_args(|flag| if flag.get_id() == SERVERS { flag.required(false) } else { flag }).arg(profile)
}

/// The choice for one command.
#[derive(Debug)]
pub struct Target {
    /// `HOST:PORT`, separated by commas. `None` if a flag has the address.
    servers: Option<String>,
    /// The profile's file, if its settings apply.
    settings: Option<PathBuf>,
    /// Says where `servers` is from. `None` for the default address.
    origin: Option<String>,
}

impl Target {
    fn at(servers: &str, origin: impl ToString) -> Target {
        Target { servers: Some(servers.to_owned()), settings: None, origin: Some(origin.to_string()) }
    }

    /// Whether the address is not in a flag.
    pub fn is_implicit(&self) -> bool {
        self.servers.is_some()
    }

    /// Whether the address is from a profile, a variable or a setting.
    pub fn is_remembered(&self) -> bool {
        self.origin.is_some()
    }

    /// Makes this choice the default of the flags of all commands.
    pub fn apply(&self, command: Command) -> Command {
        let with_default = |flag: Arg| {
            let value = match flag.get_id().as_str() {
                SERVERS => self.servers.as_deref().map(OsStr::new),
                SETTINGS => self.settings.as_deref().map(Path::as_os_str),
                _ => None,
            };
            let Some(value) = value else { return flag };
            // Clap accepts only static defaults.
            let value: &'static OsStr = value.to_owned().leak();
            flag.default_value(value)
        };
        command.mut_args(with_default).mut_subcommands(|inner| self.apply(inner))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = self.origin.as_deref().unwrap_or("the default");
        write!(formatter, "Cluster: {} ({origin})", self.servers.as_deref().unwrap_or_default())
    }
}

/// The variables and profiles that apply if the command line names no cluster.
pub struct Defaults {
    servers: Option<String>,
    profile: Option<String>,
    profiles: Profiles,
}

impl Defaults {
    /// Reads the environment.
    pub fn of_user() -> Defaults {
        let profiles = Profiles::of_user();
        Defaults { servers: variable(SERVERS_VARIABLE), profile: variable(PROFILE_VARIABLE), profiles }
    }

    /// Whether a command without flags may use something other than the default address.
    pub fn are_set(&self) -> bool {
        self.servers.is_some() || self.profile.is_some() || self.profiles.current() != Ok(None)
    }

    /// Chooses in the order of `docs/reference/commands.md`.
    ///
    /// # Errors
    /// A file or a profile that would decide is unusable. No other cluster takes its place.
    pub fn choose(&self, typed: &TypedCommand) -> Result<Target, Failure> {
        let explicit = explicit_target(typed)?;
        if let Some(name) = typed.value(PROFILE) {
            return self.with_profile(&name, explicit, typed);
        }
        if let Some(target) = explicit {
            return Ok(target);
        }
        if let Some(servers) = &self.servers {
            return Ok(Target::at(servers, SERVERS_VARIABLE));
        }

        let name = if self.profile.is_some() { self.profile.clone() } else { self.profiles.current()? };
        match name {
            Some(name) => self.with_profile(&name, None, typed),
            None => Ok(Target { servers: Some(DEFAULT_BROKER.to_owned()), settings: None, origin: None }),
        }
    }

    fn with_profile(&self, name: &str, explicit: Option<Target>, typed: &TypedCommand) -> Result<Target, Failure> {
        let profile = self.profiles.read(name)?;
        let target = explicit.unwrap_or_else(|| Target::at(&profile.servers, format!("profile {name}")));

        let addresses = target.servers.clone().unwrap_or_else(|| typed.addresses().join(","));
        if let Some(other) = addresses.split(',').find(|it| !profile.servers.split(',').any(|own| own == *it)) {
            say(format_args!("The command does not use the profile `{name}`, because {other} is not its address."));
            return Ok(target);
        }
        if typed.settings_file().is_some() {
            return Ok(target);
        }

        check_registry(&profile, typed)?;
        check_other_receivers(&profile, typed)?;
        Ok(Target { settings: Some(profile.file), ..target })
    }
}

/// Returns the target if a flag or the settings of the command line have an address.
fn explicit_target(typed: &TypedCommand) -> Result<Option<Target>, Failure> {
    if !typed.addresses().is_empty() {
        return Ok(Some(Target { servers: None, settings: None, origin: None }));
    }
    if let Some(servers) = servers_in(&typed.properties()) {
        return Ok(Some(Target::at(&servers, "client setting")));
    }

    let Some(file) = typed.settings_file() else { return Ok(None) };
    // The command would find the pipe empty.
    if file.metadata().is_ok_and(|it| it.file_type().is_fifo()) {
        return Err(Failure::Usage("Client settings from a pipe need --bootstrap-server.".to_owned()));
    }
    Ok(servers_in(&read_settings(file)?).map(|servers| Target::at(&servers, file.display())))
}

/// A profile's login for its schema registry must not reach another registry.
fn check_registry(profile: &Profile, typed: &TypedCommand) -> Result<(), Failure> {
    let url = typed.value("schema_registry").or_else(|| typed.properties().get(REGISTRY_URL).map(str::to_owned));
    let is_other = url.is_some_and(|url| url != "none" && profile.settings.get(REGISTRY_URL) != Some(url.as_str()));
    let is_login = |key: &str| key.ends_with("basic.auth.user.info") || key.starts_with("schema.registry.ssl.keystore");
    if is_other && profile.settings.iter().any(|(key, _)| is_login(key)) {
        return Err(Failure::failed(
            "The profile has a login for a different schema registry. Give the settings with --command-config FILE.",
        ));
    }
    Ok(())
}

/// A profile's login for the brokers must reach only its own catalog and its own OAuth provider.
fn check_other_receivers(profile: &Profile, typed: &TypedCommand) -> Result<(), Failure> {
    let provider = typed.properties().get(TOKEN_URL).map(str::to_owned);
    for (key, url) in [(config::CATALOG_URL, typed.catalog()), (TOKEN_URL, provider)] {
        let Some(url) = url else { continue };
        if profile.settings.get(key).is_none_or(|own| own.trim_end_matches('/') != url.trim_end_matches('/')) {
            return Err(Failure::Failed(format!(
                "The profile does not list {url}, so its login must not go there. Give the settings with \
                 --command-config FILE. If the address belongs to this cluster, add `{key}={url}` to {}.",
                profile.file.display()
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use yeoul_tools::java::kafka_syntax;

    use super::*;
    use crate::command_line::{normalized, program};

    fn typed(line: &str) -> Option<TypedCommand> {
        let line = normalized(format!("yeoul {line}").split(' ').map(OsString::from).collect());
        TypedCommand::of(&program(), &kafka_syntax::matches(program(), &line).unwrap())
    }

    /// Returns the added address, with `+` if the settings of a profile apply.
    fn choice(defaults: &Defaults, line: &str) -> Result<String, Failure> {
        let target = defaults.choose(&typed(line).unwrap())?;
        Ok(target.servers.unwrap_or_default() + if target.settings.is_some() { "+" } else { "" })
    }

    fn defaults(folder: &Path) -> Defaults {
        let profiles = Profiles(Some(folder.to_owned()));
        profiles.write("live", "bootstrap.servers=a:1, b:1\nbasic.auth.user.info=me:secret").unwrap();
        profiles.write("test", "bootstrap.servers=t:1").unwrap();
        profiles.write("empty", "").unwrap();
        profiles.set_current(Some("live")).unwrap();
        Defaults { servers: None, profile: None, profiles }
    }

    #[test]
    fn the_command_line_wins_and_credentials_reach_only_the_addresses_of_their_profile() {
        let folder = tempfile::tempdir().unwrap();
        let defaults = defaults(folder.path());
        for (line, expected) in [
            ("topics", "a:1,b:1+"),
            ("storage claim", "a:1,b:1+"),
            ("topics --profile test", "t:1+"),
            ("topics -bootstrap-server a:1", ""),
            ("cluster cluster-id -b x:1 --profile live", ""),
            ("status --bootstrap-server b:1 --profile live", "+"),
            ("status --bootstrap-server b:1,x:1 --profile live", ""),
            ("metadata-quorum --bootstrap-controller x:1 describe --status", ""),
            ("cache --http x:1", ""),
            ("e2e-latency x:1 t 3 1 8", ""),
            ("produce t --command-property bootstrap.servers=x:1", "x:1"),
            ("topics delete t --command-config DIR/test.properties", "t:1"),
            ("consume t --consumer.config DIR/test.properties", "t:1"),
            ("topics --command-config DIR/empty.properties", "a:1,b:1"),
        ] {
            let line = line.replace("DIR", folder.path().to_str().unwrap());
            assert_eq!(choice(&defaults, &line).unwrap(), expected, "{line}");
        }
        assert!(choice(&defaults, "consume t --schema-registry http://x").is_err());
    }

    #[test]
    fn variables_win_over_the_current_profile() {
        let folder = tempfile::tempdir().unwrap();
        let mut defaults = defaults(folder.path());
        defaults.profile = Some("test".into());
        assert_eq!(choice(&defaults, "status").unwrap(), "t:1+");
        defaults.servers = Some("x:1".into());
        assert_eq!(choice(&defaults, "status").unwrap(), "x:1");
        assert_eq!(choice(&defaults, "status --profile test").unwrap(), "t:1+");
        let unset = Defaults { servers: None, profile: None, profiles: Profiles(None) };
        assert_eq!(choice(&unset, "status").unwrap(), DEFAULT_BROKER);
    }

    #[test]
    fn no_other_cluster_takes_the_place_of_an_unusable_profile() {
        let folder = tempfile::tempdir().unwrap();
        let defaults = defaults(folder.path());
        fs::set_permissions(defaults.profiles.file("live").unwrap(), fs::Permissions::from_mode(0o640)).unwrap();
        for line in ["status", "status --profile empty", "status --profile missing", "status --profile ./test"] {
            assert!(choice(&defaults, line).is_err(), "{line}");
        }
    }

    #[test]
    fn only_commands_that_connect_get_a_cluster() {
        for line in ["server", "storage random-uuid", "plan --write 1MiB/s", "lake drop t", "profile add a"] {
            assert!(typed(line).is_none(), "{line}");
        }
        assert!(typed("backup restore --from s3://b --dry-run").is_none());
        assert!(typed("backup verify --from s3://b").is_none());
        assert!(typed("backup verify t").is_some());
        assert!(typed("backup restore --from s3://b").is_some());
        assert!(typed("backup restore --topic t --dry-run").is_some());
        assert!(typed("topics delete t").unwrap().is_destructive());
        assert!(!typed("topics describe delete").unwrap().is_destructive());
    }

    #[test]
    fn a_login_reaches_only_the_catalog_and_the_provider_of_its_profile() {
        let folder = tempfile::tempdir().unwrap();
        let defaults = defaults(folder.path());
        defaults.profiles.write("lake", "bootstrap.servers=l:1\nyeoul.catalog.url=https://l").unwrap();
        for (line, is_allowed) in [
            ("sql --catalog https://x", false),
            ("sql --catalog HTTPS://x --profile lake", false),
            ("consume t --command-property sasl.oauthbearer.token.endpoint.url=https://x", false),
            ("sql --catalog https://l/ --profile lake", true),
            ("sql --catalog http://x", true),
            ("lake --catalog https://x", true),
        ] {
            assert_eq!(choice(&defaults, line).is_ok(), is_allowed, "{line}");
        }
    }
}
