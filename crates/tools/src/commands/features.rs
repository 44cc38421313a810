//! `yeoul features`: replaces `kafka-features`.

use std::io::Write;

use clap::{Args, Subcommand};
use client::{ClientError, DescribedFeatures, UpgradeType};
use metadata::METADATA_VERSION;
use serde_json::json;

use super::HELP;
use crate::connection::{Nodes, block_on};
use crate::feature_levels::{self, level_name, parse_level, parse_release};
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::{Form, Output, Table};

const EXAMPLES: &str = "\
  yeoul features --bootstrap-server 127.0.0.1:9092 describe
  yeoul features --bootstrap-server 127.0.0.1:9092 upgrade --feature group.version=1 --dry-run
  yeoul features --bootstrap-server 127.0.0.1:9092 downgrade --feature transaction.version=1
  yeoul features version-mapping --release-version 4.0";

/// Describes and changes the levels of the cluster's features.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct FeaturesArgs {
    #[command(flatten)]
    nodes: Nodes,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the supported and finalized levels of each feature
    #[command(help_template = HELP, before_help = "yeoul features --bootstrap-server 127.0.0.1:9092 describe")]
    Describe(Form),
    /// Upgrade feature levels
    #[command(help_template = HELP, before_help = "yeoul features --bootstrap-server 127.0.0.1:9092 upgrade --feature group.version=1 --dry-run")]
    Upgrade(Levels),
    /// Downgrade feature levels
    #[command(help_template = HELP, before_help = "yeoul features --bootstrap-server 127.0.0.1:9092 downgrade --feature transaction.version=1")]
    Downgrade {
        #[command(flatten)]
        levels: Levels,
        /// Allow a downgrade that can lose metadata
        #[arg(long = "unsafe")]
        is_unsafe: bool,
    },
    /// Disable features
    #[command(help_template = HELP, before_help = "yeoul features --bootstrap-server 127.0.0.1:9092 disable --feature share.version")]
    Disable {
        /// The feature to disable; can be repeated
        #[arg(long)]
        feature: Vec<String>,
        /// Allow a downgrade that can lose metadata
        #[arg(long = "unsafe")]
        is_unsafe: bool,
        /// Validate the change without applying it
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        form: Form,
    },
    /// Show the default feature levels of a release
    #[command(help_template = HELP, before_help = "yeoul features version-mapping --release-version 4.0")]
    VersionMapping {
        /// A release such as 4.4 or 4.0-IV1 [default: the latest]
        #[arg(long, value_name = "VERSION")]
        release_version: Option<String>,
        #[command(flatten)]
        form: Form,
    },
    /// Show the dependencies of feature levels
    #[command(help_template = HELP, before_help = "yeoul features feature-dependencies --feature transaction.version=2")]
    FeatureDependencies {
        /// A feature and its level, for example group.version=1
        #[arg(long, required = true, value_name = "FEATURE=LEVEL")]
        feature: Vec<String>,
        #[command(flatten)]
        form: Form,
    },
}

/// The requested feature levels.
#[derive(Args, Debug)]
struct Levels {
    /// A feature and its level, for example group.version=1
    #[arg(long, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    /// The name of a metadata.version, for example 4.0 or 4.0-IV1
    #[arg(long, value_name = "VERSION", hide = true)]
    metadata: Option<String>,
    /// Use the default levels of a release such as 4.0 or 4.0-IV1
    #[arg(long, value_name = "VERSION")]
    release_version: Option<String>,
    /// Validate the change without applying it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    form: Form,
}

/// A change of feature levels, and the verb that describes it in messages.
#[derive(Debug, PartialEq, Eq)]
struct Change {
    levels: Vec<(String, i16)>,
    direction: UpgradeType,
    dry_run: bool,
    output: Output,
    infinitive: &'static str,
    participle: &'static str,
}

/// Runs the command.
pub fn run(args: &FeaturesArgs) -> Result<(), Failure> {
    let mut out = stdout();
    match &args.action {
        Action::VersionMapping { release_version, form } => {
            let text = feature_levels::version_mapping(release_version.as_deref(), form.output)?;
            return Ok(out.write_text(text)?);
        }
        Action::FeatureDependencies { feature, form } => {
            return Ok(out.write_text(feature_levels::dependencies(feature, form.output)?)?);
        }
        _ if args.nodes.is_missing_or_ambiguous() => {
            let words = "You must specify either --bootstrap-controller or --bootstrap-server.";
            return Err(Failure::Usage(words.to_owned()));
        }
        _ => {}
    }

    if let Action::Upgrade(levels) | Action::Downgrade { levels, .. } = &args.action
        && levels.metadata.is_some()
    {
        writeln!(out, " `metadata` flag is deprecated and may be removed in a future release.")?;
    }

    match (&args.action, change(&args.action)?) {
        (Action::Describe(form), _) => block_on(async {
            let described = args.nodes.connect().await?.describe_features().await?;
            let text = match form.output {
                Output::Text => lines(&described),
                Output::Json => table(&described).show(Output::Json),
            };
            Ok(out.write_text(text)?)
        }),
        (_, Some(change)) => block_on(update(&args.nodes, &change, &mut out)),
        (_, None) => Ok(()),
    }
}

async fn update(nodes: &Nodes, change: &Change, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = nodes.connect().await?;
    let done = cluster.update_features(&change.levels, change.direction, change.dry_run).await;
    if let Err(error) = &done
        && !matches!(error, ClientError::Refused(_))
    {
        return Err(Failure::failed(error));
    }

    let reason = done.as_ref().err().map(ToString::to_string);
    match change.output {
        Output::Text => {
            for line in result_lines(change, reason.as_deref()) {
                writeln!(out, "{line}")?;
            }
        }
        Output::Json => out.write_text(result_table(change, reason.as_deref()).show(Output::Json))?,
    }

    let count = change.levels.len();
    done.map_err(|_| Failure::Failed(format!("{count} out of {count} operation(s) failed.")))
}

/// Returns a line for each feature. The broker changes either all features or none.
fn result_lines<'a>(change: &'a Change, reason: Option<&'a str>) -> impl Iterator<Item = String> + 'a {
    let Change { levels, infinitive, participle, dry_run, .. } = change;
    levels.iter().map(move |(name, level)| {
        let change = if *infinitive == "disable" { name.clone() } else { format!("{name} to {level}") };
        let to = change.strip_prefix(name.as_str()).unwrap_or_default();
        match (reason, *dry_run) {
            (None, true) => format!("{name} can be {participle}{to}."),
            (None, false) => format!("{name} was {participle}{to}."),
            (Some(reason), true) => format!("Can not {infinitive} {change}. {reason}"),
            (Some(reason), false) => format!("Could not {infinitive} {change}. {reason}"),
        }
    })
}

/// Returns the same results as a table.
fn result_table(change: &Change, reason: Option<&str>) -> Table {
    let mut table = Table::new(&["Feature", "Level", "Error"]);
    for (name, level) in change.levels.iter() {
        table.add([json!(name), json!(level), json!(reason)]);
    }
    table
}

fn change(action: &Action) -> Result<Option<Change>, Failure> {
    let down = |is_unsafe| if is_unsafe { UpgradeType::UnsafeDowngrade } else { UpgradeType::SafeDowngrade };
    let change = |mut levels: Vec<(String, i16)>, direction, (dry_run, output), infinitive, participle| {
        levels.sort();
        Some(Change { levels, direction, dry_run, output, infinitive, participle })
    };
    let options = |args: &Levels| (args.dry_run, args.form.output);

    Ok(match action {
        Action::Upgrade(args) => {
            change(levels(args, "upgrade")?, UpgradeType::Upgrade, options(args), "upgrade", "upgraded")
        }
        Action::Downgrade { levels: args, is_unsafe } => {
            change(levels(args, "downgrade")?, down(*is_unsafe), options(args), "downgrade", "downgraded")
        }
        Action::Disable { feature, is_unsafe, dry_run, form } => {
            let levels: Vec<(String, i16)> = feature.iter().map(|name| (name.clone(), 0)).collect();
            check_not_empty(&levels, "disable")?;
            change(levels, down(*is_unsafe), (*dry_run, form.output), "disable", "disabled")
        }
        _ => None,
    })
}

fn check_not_empty(levels: &[(String, i16)], action: &str) -> Result<(), Failure> {
    if levels.is_empty() {
        return Err(Failure::Failed(format!("You must specify at least one feature to {action}")));
    }
    Ok(())
}

/// Returns the requested levels: the default levels of a release, or the levels that the user listed.
fn levels(args: &Levels, action: &str) -> Result<Vec<(String, i16)>, Failure> {
    if let Some(release) = &args.release_version {
        if args.metadata.is_some() || !args.feature.is_empty() {
            return Err(Failure::failed("Can not specify `release-version` with other feature flags."));
        }

        let version = parse_release(release)?;
        let own = std::iter::once((METADATA_VERSION, version.0));
        let all = own.chain(feature_levels::levels_of(version));
        let named = all.map(|(name, level)| (name.to_owned(), level));
        // An upgrade to level 0 is not possible.
        return Ok(named.filter(|(_, level)| action != "upgrade" || *level > 0).collect());
    }

    let metadata = args.metadata.as_deref().map(parse_release).transpose()?;
    let mut levels: Vec<(String, i16)> =
        metadata.into_iter().map(|version| (METADATA_VERSION.to_owned(), version.0)).collect();
    for text in &args.feature {
        let level = parse_level(text)?;
        if levels.iter().any(|(name, _)| *name == level.0) {
            return Err(Failure::failed(format!("Feature {} was specified more than once.", level.0)));
        }
        levels.push(level);
    }

    check_not_empty(&levels, action)?;
    Ok(levels)
}

fn lines(described: &DescribedFeatures) -> String {
    let epoch = described.epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
    let line = |feature: &client::DescribedFeature| {
        let named = |level| level_name(&feature.name, level);
        format!(
            "Feature: {:<42}SupportedMinVersion: {:<17}SupportedMaxVersion: {:<17}FinalizedVersionLevel: {:<17}Epoch: {epoch}\n",
            feature.name,
            named(feature.min),
            named(feature.max),
            named(feature.level),
        )
    };
    described.features.iter().map(line).collect()
}

fn table(described: &DescribedFeatures) -> Table {
    let mut table =
        Table::new(&["Feature", "SupportedMinVersion", "SupportedMaxVersion", "FinalizedVersionLevel", "Epoch"]);
    for feature in &described.features {
        let named = |level| json!(level_name(&feature.name, level));
        table.add([
            json!(feature.name),
            named(feature.min),
            named(feature.max),
            named(feature.level),
            json!(described.epoch),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: FeaturesArgs,
    }

    fn change_of(line: &str) -> Result<Option<Change>, Failure> {
        let words = ["features"].into_iter().chain(line.split_whitespace());
        change(&Line::try_parse_from(words).unwrap().args.action)
    }

    fn level(name: &str, level: i16) -> (String, i16) {
        (name.to_owned(), level)
    }

    #[test]
    fn a_release_version_selects_all_its_default_levels() {
        let change = change_of("upgrade --release-version 4.0").unwrap().unwrap();
        let expected = [
            level("group.version", 1),
            level("kraft.version", 1),
            level("metadata.version", 25),
            level("transaction.version", 2),
        ];
        assert_eq!(change.levels, expected);
        assert_eq!(change_of("downgrade --release-version 4.0").unwrap().unwrap().levels.len(), 7);
        assert!(change_of("upgrade --release-version 4.0 --feature a=1").is_err());
    }

    #[test]
    fn each_feature_has_a_result_line() {
        let change = change_of("upgrade --feature b=2 --feature a=1").unwrap().unwrap();
        let lines: Vec<String> = result_lines(&change, None).collect();
        assert_eq!(lines, ["a was upgraded to 1.", "b was upgraded to 2."]);
        let change = change_of("disable --feature a --dry-run").unwrap().unwrap();
        assert_eq!(result_lines(&change, None).next().unwrap(), "a can be disabled.");
        assert_eq!(result_lines(&change, Some("No.")).next().unwrap(), "Can not disable a. No.");
        assert_eq!(result_table(&change, Some("No.")).json(), json!([{"feature": "a", "level": 0, "error": "No."}]));
        assert_eq!(
            change_of("upgrade"),
            Err(Failure::Failed("You must specify at least one feature to upgrade".to_owned()))
        );
    }

    #[test]
    fn features_are_printed_in_columns() {
        let feature = |name: &str, min, max, level| client::DescribedFeature { name: name.to_owned(), min, max, level };
        let described = DescribedFeatures { features: vec![feature("metadata.version", 7, 30, 25)], epoch: Some(12) };
        assert_eq!(
            lines(&described),
            "Feature: metadata.version                          SupportedMinVersion: 3.3-IV3          \
             SupportedMaxVersion: 4.3-IV0          FinalizedVersionLevel: 4.0-IV3          Epoch: 12\n"
        );
    }
}
