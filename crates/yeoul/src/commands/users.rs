//! `yeoul users`: manages the users that log in with SCRAM (KIP-554). No password appears on a command line.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use client::{Cluster, ScramChange, ScramUser};
use data_encoding::HEXLOWER;
use host::Host;
use protocol::ErrorCode;
use protocol::scram::{ITERATIONS_MIN, ScramMechanism};
use serde_json::{Value, json};
use text::shell_word;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::table::{Output, Table};
use yeoul_tools::{EncodingFlag, HELP, UserAcls};

use super::security::random;

const DENIED: &str = "This command needs the permission Describe on the cluster, and Alter for a change. \
    Use the --profile or --command-config of an administrator.";

const EXAMPLES: &str = "\
  yeoul users add shop
  yeoul users add billing --password-file secret.txt
  yeoul users list";

/// The arguments of `users`.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct UsersArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// Output format: text, or one line of JSON
    #[arg(long, global = true, value_enum, value_name = "FORMAT", default_value_t)]
    output: Output,
    #[command(flatten)]
    brokers: Brokers,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the users that have a SCRAM password
    #[command(help_template = HELP, before_help = "yeoul users list")]
    List,
    /// Add a user for SCRAM-SHA-256 and SCRAM-SHA-512
    #[command(help_template = HELP, before_help = EXAMPLES, alias = "create")]
    Add(Login),
    /// Replace the password of a user
    #[command(help_template = HELP, before_help = "yeoul users password shop")]
    Password(Login),
    /// Delete a user with its permissions, delegation tokens and connections
    #[command(help_template = HELP, before_help = "yeoul users delete shop --execute", alias = "remove")]
    Delete {
        /// Name of the user
        name: String,
        /// Delete it [default: only a preview]
        #[arg(long)]
        execute: bool,
    },
}

#[derive(Args, Debug)]
struct Login {
    /// Name of the user
    name: String,
    /// File with the password, or `-` for standard input [default: print a random password]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
}

/// Runs the command.
pub fn run(args: &UsersArgs) -> Result<(), Failure> {
    block_on(async {
        let mut cluster = args.brokers.connect().await?;
        let mut all = cluster.describe_scram_users(None).await.map_err(|error| match error.code() {
            Some(ErrorCode::ClusterAuthorizationFailed) => Failure::failed(DENIED),
            _ => Failure::from(error),
        })?;
        all.sort_by(|one, other| one.name.cmp(&other.name));

        let mut users = Users { cluster, all, output: args.output, flags: args.brokers.flags() };
        match &args.action {
            None | Some(Action::List) => users.list(),
            Some(Action::Add(login)) => users.add(login).await,
            Some(Action::Password(login)) => users.set_password(login, users.find(&login.name)?.iterations).await,
            Some(Action::Delete { name, execute }) => users.delete(name, *execute).await,
        }
    })
}

struct Users {
    cluster: Cluster,
    all: Vec<ScramUser>,
    output: Output,
    /// The connection flags for suggested commands.
    flags: String,
}

impl Users {
    fn find(&self, name: &str) -> Result<ScramUser, Failure> {
        let missing = || Failure::Failed(format!("There is no user `{name}`. `yeoul users{}` lists them.", self.flags));
        self.all.iter().find(|user| user.name == name).cloned().ok_or_else(missing)
    }

    fn list(&self) -> Result<(), Failure> {
        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in &self.all {
            let mechanisms: Value = user.iterations.iter().map(|(mechanism, _)| mechanism.name()).collect();
            table.add([json!(user.name), mechanisms]);
        }
        Ok(stdout().write_text(table.show(self.output))?)
    }

    async fn add(&mut self, login: &Login) -> Result<(), Failure> {
        let name = shell_word(&login.name);
        if self.find(&login.name).is_ok() {
            let command = format!("yeoul users password {name}{}", self.flags);
            return Err(Failure::Failed(format!("The user {name} exists. To replace its password, run: {command}")));
        }

        self.set_password(login, ScramMechanism::ALL.map(|mechanism| (mechanism, ITERATIONS_MIN)).into()).await?;
        let permissions = "--producer --consumer --topic TOPIC --group GROUP";
        say(format_args!(
            "Give it permissions: yeoul acls{} --add --allow-principal User:{name} {permissions}",
            self.flags
        ));
        Ok(())
    }

    async fn set_password(&mut self, login: &Login, credentials: Vec<(ScramMechanism, i32)>) -> Result<(), Failure> {
        let host = Host::real();
        let given = login.password_file.as_deref().map(|file| read_password(file, login.encoding)).transpose()?;
        let password = given.unwrap_or_else(|| HEXLOWER.encode(&random(&host)));

        let change = |(mechanism, iterations): (ScramMechanism, i32)| {
            let salt = random(&host).to_vec();
            let salted_password = mechanism.salted_password(password.as_bytes(), &salt, iterations.unsigned_abs());
            ScramChange::Upsert { mechanism, iterations, salt, salted_password }
        };
        let name = &login.name;
        self.alter(name, credentials.into_iter().map(change).collect()).await?;

        let generated = login.password_file.is_none().then_some(password);
        let text = match &generated {
            Some(password) => format!("The user `{name}` has this password, which no command shows again: {password}"),
            None => format!("The user `{name}` now has the given password."),
        };
        Ok(self.output.print(text, &json!({"user": name, "password": generated}))?)
    }

    async fn delete(&mut self, name: &str, execute: bool) -> Result<(), Failure> {
        let user = self.find(name)?;
        // The session would end, or lose its permissions, between the requests.
        if self.cluster.options().security.scram_user() == Some(name) {
            return Err(Failure::Failed(format!(
                "This command logs in as `{name}`, so it could delete only a part of that user. \
                 Use the --profile or --command-config of another administrator."
            )));
        }

        let failed = |error| Failure::Failed(format!("Cannot remove the ACLs of `{name}`, so the user stays: {error}"));
        let acls = UserAcls::find(&mut self.cluster, name).await.map_err(failed)?;
        let summary = if execute {
            // The password goes last. Until then, the command can be repeated.
            acls.apply(&mut self.cluster).await.map_err(failed)?;
            self.alter(name, user.iterations.iter().map(|it| ScramChange::Delete(it.0)).collect()).await?;
            format!("Deleted the user `{name}`, and ended its connections and delegation tokens.")
        } else {
            format!(
                "This is a preview. Add --execute to delete the user `{name}`, and to end its connections and \
                 delegation tokens."
            )
        };

        let text = [vec![summary], acls.lines()].concat().join("\n");
        let [removed, added] = acls.json();
        let json = json!({"user": name, "executed": execute, "removedAcls": removed, "addedAcls": added});
        Ok(self.output.print(text, &json)?)
    }

    /// A request can change only one credential of a user.
    async fn alter(&mut self, name: &str, changes: Vec<ScramChange>) -> Result<(), Failure> {
        let mut note = "";
        for change in changes {
            let altered = self.cluster.alter_scram_user(name, &[change]).await;
            altered.map_err(|error| Failure::Failed(format!("Cannot change the user `{name}`: {error}{note}")))?;
            note = "\nOne of its two mechanisms has changed. Delete the user, and add it again if you need it.";
        }
        Ok(())
    }
}

fn read_password(file: &Path, encoding: EncodingFlag) -> Result<String, Failure> {
    let text = encoding.read(file)?;
    match Vec::from_iter(text.lines().filter(|line| !line.is_empty()))[..] {
        [password] => Ok(password.to_owned()),
        _ => Err(Failure::failed("--password-file must contain exactly one line, with the password.")),
    }
}
