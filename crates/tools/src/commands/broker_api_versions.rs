//! `yeoul broker-api-versions`: shows the API versions that each broker supports. Replaces `kafka-broker-api-versions`.

use std::fmt::Write as _;
use std::io::Write;

use clap::Args;
use protocol::messages::api_versions_response::ApiVersion;
use protocol::{ApiKey, Listener, VersionRange};
use serde_json::{Value, json};

use crate::connection::{Brokers, Nodes, block_on};
use crate::terminal::failure::Failure;
use crate::terminal::output::{Print, stdout};
use crate::terminal::table::{Form, Output};

const EXAMPLES: &str = "\
  yeoul broker-api-versions --bootstrap-server 127.0.0.1:9092
  yeoul broker-api-versions --bootstrap-server 127.0.0.1:9092 --output json";

/// Shows the API versions that each broker supports, and the versions that this client uses.
#[derive(Args, Debug)]
#[command(help_template = super::HELP, before_help = EXAMPLES)]
pub struct BrokerApiVersionsArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[command(flatten)]
    form: Form,
}

/// Runs the command.
pub fn run(args: &BrokerApiVersionsArgs) -> Result<(), Failure> {
    if args.brokers.bootstrap_server.is_empty() {
        return Err(Failure::Usage("Missing required argument \"[bootstrap-server]\"".to_owned()));
    }

    let Brokers { bootstrap_server, command_config } = args.brokers.clone();
    print_versions(&Nodes { bootstrap_server, command_config, ..Nodes::default() }, args.form.output)
}

/// Requests the API versions from every known node and prints them.
///
/// As in Kafka, an unreachable node is no failure. Health checks run this tool inside containers, which often cannot
/// reach the addresses for the host.
pub fn print_versions(nodes: &Nodes, output: Output) -> Result<(), Failure> {
    let mut out = stdout();
    block_on(async {
        let mut cluster = nodes.connect().await?;
        let mut rows = Vec::new();
        for node in cluster.describe_nodes(false).await?.brokers {
            let address = config::HostPort(&node.host, u16::try_from(node.port).unwrap_or(0)).to_string();
            cluster.know_node(node.broker_id, &address);
            let versions = cluster.api_versions(node.broker_id).await;

            let listener = if nodes.bootstrap_server.is_empty() { Listener::Controller } else { Listener::Broker };
            let rack = node.rack.as_deref().unwrap_or("null");
            let fenced = node.is_fenced;
            let title = format!("{address} (id: {} rack: {rack} isFenced: {fenced})", node.broker_id);
            match (output, &versions) {
                (Output::Text, Ok(versions)) => {
                    writeln!(out, "{title} -> (")?;
                    out.write_text(lines(versions, listener).join(",\n") + "\n)\n")?
                }
                (Output::Text, Err(error)) => writeln!(out, "{title} -> ERROR: {error}")?,
                (Output::Json, _) => rows.push(json!({
                    "id": node.broker_id,
                    "address": address,
                    "rack": node.rack,
                    "fenced": fenced,
                    "apis": versions.as_ref().ok().map(|all| Value::from_iter(all.iter().map(api))),
                    "error": versions.as_ref().err().map(ToString::to_string),
                })),
            }
        }

        if output == Output::Json {
            writeln!(out, "{}", Value::from(rows))?;
        }
        Ok(())
    })
}

fn api(served: &ApiVersion) -> Value {
    json!({
        "key": served.api_key,
        "name": ApiKey(served.api_key).name(),
        "min": served.min_version,
        "max": served.max_version,
        "usable": usable(served).ok(),
    })
}

/// Returns a line for each API that the node or this client supports, in the order of the keys.
fn lines(served: &[ApiVersion], listener: Listener) -> Vec<String> {
    let known = ApiKey::all().filter(|key| key.is_served_on(listener) && stable(*key).is_some());
    let missing = known.filter(|key| !served.iter().any(|it| it.api_key == key.0));
    let mut lines: Vec<(i16, String)> = served.iter().map(|it| (it.api_key, line(it))).collect();
    lines.extend(missing.map(|key| (key.0, format!("\t{}({}): UNSUPPORTED", key.name(), key.0))));
    lines.sort();
    lines.into_iter().map(|(_, line)| line).collect()
}

fn line(served: &ApiVersion) -> String {
    let ApiVersion { api_key, min_version: min, max_version: max } = *served;
    let mut line = match ApiKey(api_key).name() {
        "Unknown" => format!("\tUNKNOWN({api_key}): {min}"),
        name => format!("\t{name}({api_key}): {min}"),
    };

    // Writing to a `String` cannot fail.
    if max > min {
        let _ = write!(line, " to {max}");
    }
    let _ = match usable(served) {
        Ok(version) => write!(line, " [usable: {version}]"),
        Err(Some(reason)) => write!(line, " [unusable: {reason}]"),
        Err(None) => Ok(()),
    };
    line
}

/// Returns the version that this client uses, or the reason why there is none. The reason is `None` for unknown APIs.
fn usable(served: &ApiVersion) -> Result<i16, Option<&'static str>> {
    let ours = stable(ApiKey(served.api_key)).ok_or(None)?;
    if served.max_version < ours.min {
        return Err(Some("node too old"));
    }
    if served.min_version > ours.max {
        return Err(Some("node too new"));
    }
    Ok(served.max_version.min(ours.max))
}

/// Returns the stable versions that this client supports.
fn stable(key: ApiKey) -> Option<VersionRange> {
    let versions = key.versions()?;
    let max = versions.max - i16::from(key.is_latest_version_unstable());
    (max >= versions.min).then_some(VersionRange { min: versions.min, max })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(api_key: i16, min_version: i16, max_version: i16) -> ApiVersion {
        ApiVersion { api_key, min_version, max_version }
    }

    #[test]
    fn a_line_contains_the_usable_version_of_an_api() {
        assert_eq!(line(&served(3, 0, 99)), "\tMetadata(3): 0 to 99 [usable: 13]");
        assert_eq!(line(&served(1, 0, 2)), "\tFetch(1): 0 to 2 [unusable: node too old]");
        assert_eq!(line(&served(1, 90, 91)), "\tFetch(1): 90 to 91 [unusable: node too new]");
        assert_eq!(line(&served(9_999, 1, 1)), "\tUNKNOWN(9999): 1");
    }

    #[test]
    fn apis_that_the_broker_lacks_are_listed_as_unsupported() {
        let lines = lines(&[served(0, 3, 12), served(2, 1, 1)], Listener::Broker);
        assert_eq!(lines[0], "\tProduce(0): 3 to 12 [usable: 12]");
        assert_eq!(lines[1], "\tFetch(1): UNSUPPORTED");
        assert_eq!(lines[2], "\tListOffsets(2): 1 [usable: 1]");
        assert!(!lines.iter().any(|line| line.contains("BeginQuorumEpoch")));
    }
}
