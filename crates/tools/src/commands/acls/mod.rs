//! `yeoul acls`: adds, removes and lists access control lists. Replaces `kafka-acls`.

mod arguments;

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read};

use admin::access::mistakes::mistakes;
use admin::access::reports::obstacle_to_group_denials;
use admin::access::{UnknownUser, entries};
use authorizer::{Acl, Permission};
use client::{ClientError, Cluster};
use serde_json::json;

pub use self::arguments::AclsArgs;
use self::entries::{Acls, Entry, Pattern, described, description, joined, lines};
use crate::connection::block_on;
use crate::java::exceptions::exception;
use crate::scripts::is_called_as_script;
use crate::terminal::failure::{Failure, say};
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::{Output, Table};

/// Runs the command. Like Kafka's tool, it prints errors of the cluster on standard output.
pub fn run(args: &AclsArgs) -> Result<(), Failure> {
    args.check()?;

    let done = if args.add {
        block_on(add(args, args.additions()?))
    } else if args.remove {
        block_on(remove(args, confirmed(args)?))
    } else {
        block_on(list(args))
    };

    match done {
        Err(Failure::Failed(reason)) if args.form.output == Output::Text => {
            stdout().write_text(format_args!("Error while executing ACL command: {reason}\n"))?;
            Err(Failure::Reported)
        }
        done => done,
    }
}

fn failure(error: ClientError) -> Failure {
    Failure::Failed(exception(&error))
}

async fn describe(cluster: &mut Cluster, pattern: Option<&Pattern>) -> Result<Acls, Failure> {
    Ok(cluster.describe_acls(&description(pattern)).await.map_err(failure)?.into_iter().map(described).collect())
}

/// Fails for a denial that would protect nothing.
fn check_denials(acls: &Acls) -> Result<(), Failure> {
    for denial in joined(acls).filter(|acl| acl.permission == Permission::Deny) {
        if let Some(mistake) = mistakes(&denial).first() {
            return Err(Failure::Failed(format!(
                "No ACL was added, because a denial would stop nobody. {mistake} To add it anyway, use --force."
            )));
        }
    }
    Ok(())
}

async fn add(args: &AclsArgs, acls: Acls) -> Result<(), Failure> {
    // Apache Kafka can have other types of principals, so its script only warns.
    if !args.force && !is_called_as_script() {
        check_denials(&acls)?;
    }

    let mut cluster = args.nodes.connect().await?;
    // Controllers give no reports.
    if args.nodes.bootstrap_controller.is_empty()
        && joined(&acls).any(|acl| acl.is_group_denial())
        && let Some(obstacle) = obstacle_to_group_denials(&mut cluster).await.map_err(failure)?
    {
        return Err(Failure::Failed(format!("No ACL was added. {obstacle}")));
    }

    // Afterwards, a mistyped user has an ACL.
    let warnings = warnings(&mut cluster, &acls).await;
    for (pattern, entries) in &acls {
        let known = describe(&mut cluster, Some(pattern)).await?.remove(pattern).unwrap_or_default();
        for entry in entries.intersection(&known) {
            args.form.remark(format_args!("Acl (pattern={pattern}, entry={entry}) already exists."))?;
        }

        let missing = entries - &known;
        if !missing.is_empty() {
            args.form.remark_text(format_args!("Adding ACLs for resource `{pattern}`: \n {}\n", lines(&missing)))?;
            let creations = missing.iter().map(|entry| pattern.creation(entry)).collect();
            cluster.create_acls(creations).await.map_err(failure)?;
        }
    }

    for warning in warnings {
        say(format_args!("WARNING: {warning}"));
    }
    Ok(())
}

/// Returns a warning for each mistake, each mistyped user, and the limit of a denial for a group.
async fn warnings(cluster: &mut Cluster, acls: &Acls) -> BTreeSet<String> {
    let mut warnings = BTreeSet::from_iter(joined(acls).flat_map(|acl| mistakes(&acl)).map(|it| it.to_string()));
    for Acl { principal, .. } in joined(acls).filter(Acl::is_group_denial) {
        warnings.insert(format!(
            "The denial for `{principal}` stops only OAuth logins, on nodes with yeoul.sasl.oauthbearer.groups.claim."
        ));
    }
    if !is_called_as_script() {
        for user in BTreeSet::from_iter(joined(acls).filter_map(|acl| acl.principal.strip_prefix("User:"))) {
            warnings.extend(UnknownUser::find(cluster, user).await.map(|it| it.to_string()));
        }
    }
    warnings
}

/// Returns the ACLs whose removal the user has confirmed.
fn confirmed(args: &AclsArgs) -> Result<Acls, Failure> {
    let mut confirmed = Acls::new();
    for (pattern, entries) in args.acls()? {
        if args.force || confirms(args, &question(&pattern, &entries))? {
            confirmed.insert(pattern, entries);
        }
    }
    Ok(confirmed)
}

fn question(pattern: &Pattern, entries: &BTreeSet<Entry>) -> String {
    if entries.is_empty() {
        return format!("Are you sure you want to delete all ACLs for resource filter `{pattern}`? (y/n)");
    }
    format!("Are you sure you want to remove ACLs: \n {}\n from resource filter `{pattern}`? (y/n)", lines(entries))
}

fn confirms(args: &AclsArgs, question: &str) -> Result<bool, Failure> {
    const ANSWER_BYTES_MAX: usize = 1024;

    args.form.remark_text(question)?;
    let mut answer = String::new();
    let bytes = io::stdin().lock().take(ANSWER_BYTES_MAX as u64 + 1).read_line(&mut answer)?;
    if bytes == 0 || bytes > ANSWER_BYTES_MAX {
        return Err(Failure::failed(
            "No ACL was removed, because standard input has no answer. In a script, add --force.",
        ));
    }
    Ok(answer.trim().eq_ignore_ascii_case("y"))
}

async fn remove(args: &AclsArgs, acls: Acls) -> Result<(), Failure> {
    let mut cluster = args.nodes.connect().await?;
    for (pattern, entries) in &acls {
        let filters = if entries.is_empty() {
            vec![pattern.deletion(None)]
        } else {
            entries.iter().map(|entry| pattern.deletion(Some(entry))).collect()
        };
        let deleted = cluster.delete_acls(filters).await.map_err(failure)?;
        if deleted == 0 {
            say(format_args!(
                "No ACL of `{pattern}` matches. To see the ACLs that apply, use --list --resource-pattern-type match."
            ));
        }
    }
    Ok(())
}

async fn list(args: &AclsArgs) -> Result<(), Failure> {
    let mut cluster = args.nodes.connect().await?;
    let patterns = args.patterns();
    let mut acls = Acls::new();
    if patterns.is_empty() {
        acls.extend(describe(&mut cluster, None).await?);
    }
    for pattern in &patterns {
        acls.extend(describe(&mut cluster, Some(pattern)).await?);
    }

    let principals: BTreeSet<&str> = args.principal.iter().map(|principal| principal.trim()).collect();
    let of_principal =
        |principal| format!("ACLs for principal `{principal}`\n{}", text(&restricted(&acls, &[principal].into())));
    let output = match args.form.output {
        Output::Json => table(&restricted(&acls, &principals)).show(Output::Json),
        Output::Text if principals.is_empty() => text(&acls),
        Output::Text => principals.into_iter().map(of_principal).collect(),
    };
    Ok(stdout().write_text(output)?)
}

/// Returns the ACLs of some principals, or all ACLs if there is no principal.
fn restricted(acls: &Acls, principals: &BTreeSet<&str>) -> Acls {
    let is_wanted = |entry: &Entry| principals.is_empty() || principals.contains(&*entry.principal);
    let mut acls = acls.clone();
    for entries in acls.values_mut() {
        entries.retain(is_wanted);
    }
    acls.retain(|_, entries| !entries.is_empty());
    acls
}

fn text(acls: &Acls) -> String {
    acls.iter()
        .map(|(pattern, entries)| format!("Current ACLs for resource `{pattern}`:\n{}\n\n", lines(entries)))
        .collect()
}

fn table(acls: &Acls) -> Table {
    let mut table =
        Table::new(&["RESOURCE-TYPE", "NAME", "PATTERN-TYPE", "PRINCIPAL", "HOST", "OPERATION", "PERMISSION-TYPE"]);
    for (Pattern { resource, name, pattern }, entries) in acls {
        for Entry { principal, host, operation, permission } in entries {
            table.add(
                [resource.name(), name, pattern.name(), principal, host, operation.name(), permission.name()]
                    .map(|cell| json!(cell)),
            );
        }
    }
    table
}
