//! `yeoul users`: manages the users that log in with SCRAM (KIP-554). No password appears on a command line.

use std::path::{Path, PathBuf};

use admin::access::entries::{Entry, Pattern};
use admin::access::reports::may_allow_without_acls;
use admin::access::users::{Deletion, Password};
use admin::access::{self, Refusal};
use clap::{Args, Subcommand};
use client::Cluster;
use data_encoding::HEXLOWER;
use host::Host;
use serde_json::{Value, json};
use text::shell_word;
use yeoul_tools::connection::{Brokers, block_on};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{Print, stdout};
use yeoul_tools::terminal::table::{Output, Table};
use yeoul_tools::{EncodingFlag, HELP};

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
        let cluster = args.brokers.connect().await?;
        let mut users = Users { cluster, output: args.output, flags: args.brokers.flags() };
        match &args.action {
            None | Some(Action::List) => users.list().await,
            Some(Action::Add(login)) => users.add(login).await,
            Some(Action::Password(login)) => {
                let plan = Password::plan(&mut users.cluster, &login.name).await;
                users.set_password(login, plan).await
            }
            Some(Action::Delete { name, execute }) => users.delete(name, *execute).await,
        }
    })
}

struct Users {
    cluster: Cluster,
    output: Output,
    /// The connection flags for suggested commands.
    flags: String,
}

impl Users {
    fn explain(&self, name: &str, failure: access::Failure) -> Failure {
        let flags = &self.flags;
        let word = shell_word(name);
        Failure::Failed(match failure {
            admin::Failure::Request(error) if error.is_denied() => DENIED.to_owned(),
            admin::Failure::Refused(Refusal::NoSuchUser) => {
                format!("There is no user `{name}`. `yeoul users{flags}` lists them.")
            }
            admin::Failure::Refused(Refusal::UserExists) => {
                format!("The user {word} exists. To replace its password, run: yeoul users password {word}{flags}")
            }
            failure => format!("Cannot change the user `{}`: {failure}", text::escaped(name)),
        })
    }

    async fn list(&mut self) -> Result<(), Failure> {
        let described = self.cluster.describe_scram_users(None).await;
        let mut all =
            described.map_err(|error| if error.is_denied() { Failure::failed(DENIED) } else { error.into() })?;
        all.sort_by(|one, other| one.name.cmp(&other.name));

        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in &all {
            let mechanisms: Value = user.iterations.iter().map(|(mechanism, _)| mechanism.name()).collect();
            table.add([json!(user.name), mechanisms]);
        }
        Ok(stdout().write_text(table.show(self.output))?)
    }

    async fn add(&mut self, login: &Login) -> Result<(), Failure> {
        let plan = Password::plan_user(&mut self.cluster, &login.name, &[]).await;
        self.set_password(login, plan).await?;
        let name = shell_word(&login.name);
        let permissions = "--producer --consumer --topic TOPIC --group GROUP";
        say(format_args!(
            "Give it permissions: yeoul acls{} --add --allow-principal User:{name} {permissions}",
            self.flags
        ));
        Ok(())
    }

    async fn set_password(&mut self, login: &Login, plan: Result<Password, access::Failure>) -> Result<(), Failure> {
        let name = &login.name;
        let plan = plan.map_err(|failure| self.explain(name, failure))?;
        let given = login.password_file.as_deref().map(|file| read_password(file, login.encoding)).transpose()?;
        let password = given.unwrap_or_else(|| HEXLOWER.encode(&random(&Host::real())));
        plan.apply(&mut self.cluster, &password).await.map_err(|failure| self.explain(name, failure))?;

        let generated = login.password_file.is_none().then_some(password);
        let text = match &generated {
            Some(password) => format!("The user `{name}` has this password, which no command shows again: {password}"),
            None => format!("The user `{name}` now has the given password."),
        };
        Ok(self.output.print(text, &json!({"user": name, "password": generated}))?)
    }

    async fn delete(&mut self, name: &str, execute: bool) -> Result<(), Failure> {
        let login = self.cluster.options().security.scram_user().map(str::to_owned);
        let may_open = may_allow_without_acls(&mut self.cluster).await?;
        let plan = Deletion::plan(&mut self.cluster, name, login.as_deref(), may_open).await;
        let plan = plan.map_err(|failure| self.explain(name, failure))?;
        let summary = if execute {
            plan.apply(&mut self.cluster, None).await.map_err(|failure| self.explain(name, failure))?;
            format!("Deleted the user `{name}`, and ended its connections and delegation tokens.")
        } else {
            format!(
                "This is a preview. Add --execute to delete the user `{name}`, and to end its connections and \
                 delegation tokens."
            )
        };

        let text = [vec![summary], acl_lines(&plan)].concat().join("\n");
        let [removed, added] = acl_json(&plan);
        let json = json!({"user": name, "executed": execute, "removedAcls": removed, "addedAcls": added});
        Ok(self.output.print(text, &json)?)
    }
}

/// Describes the changes of ACLs in lines of text.
fn acl_lines(deletion: &Deletion) -> Vec<String> {
    let closing = "These ACLs match no client, and keep their resources closed under allow.everyone.if.no.acl.found:";
    let mut lines = Vec::new();
    for (heading, acls) in [("These ACLs go with the user:", &deletion.grants), (closing, &deletion.placeholders)] {
        if !acls.is_empty() {
            lines.push(heading.to_owned());
        }
        for (Pattern { resource, name, pattern }, Entry { principal, host, operation, permission }) in acls {
            let acl = format!("{permission} {operation} on {resource}:{pattern}:{name} to {principal}, host {host}");
            lines.push(format!("  {}", text::escaped(&acl)));
        }
    }
    lines
}

/// Returns the removed and the added ACLs, each as the list that `yeoul acls --output json` prints.
fn acl_json(deletion: &Deletion) -> [Value; 2] {
    let row = |(pattern, entry): &(Pattern, Entry)| {
        json!({
            "resourceType": pattern.resource.name(),
            "name": pattern.name,
            "patternType": pattern.pattern.name(),
            "principal": entry.principal,
            "host": entry.host,
            "operation": entry.operation.name(),
            "permissionType": entry.permission.name(),
        })
    };
    [&deletion.grants, &deletion.placeholders].map(|acls| acls.iter().map(row).collect())
}

fn read_password(file: &Path, encoding: EncodingFlag) -> Result<String, Failure> {
    let text = encoding.read(file)?;
    match Vec::from_iter(text.lines().filter(|line| !line.is_empty()))[..] {
        [password] => Ok(password.to_owned()),
        _ => Err(Failure::failed("--password-file must contain exactly one line, with the password.")),
    }
}
