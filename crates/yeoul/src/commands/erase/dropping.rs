//! `yeoul erase --drop-receipts`: drops the erasures of one topic before they expire.

use admin::erasure::Client;
use protocol::messages::ConfirmErasureResponse;
use serde_json::json;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::table::Output;

use super::{EraseArgs, print};

pub async fn run(args: &EraseArgs, client: &mut Client) -> Result<(), Failure> {
    let Some(topic) = args.topic.as_deref().filter(|topic| !topic.is_empty()) else {
        return Err(Failure::failed("--drop-receipts needs the name of a topic"));
    };
    let answer = client.drop_receipts(topic, args.forget_tables, args.execute).await;
    let response = answer.map_err(|error| Failure::Failed(format!("Cannot drop the receipts: {error}")))?;
    if response.dropped_count < 0 {
        return Err(Failure::failed("An older Yeoul has ignored the request. Upgrade all nodes"));
    }

    match args.form.output {
        Output::Text => print(lines(args, topic, &response, &client.flags).join("\n"))?,
        Output::Json => print(json!({
            "executed": args.execute, "dropped": response.dropped_count, "waitingForTable": response.unconfirmed_count,
            "kept": response.kept_count, "tables": response.tables, "forgetsTables": args.forget_tables,
        }))?,
    }
    if args.execute && response.kept_count > 0 { Err(Failure::Reported) } else { Ok(()) }
}

fn lines(args: &EraseArgs, topic: &str, response: &ConfirmErasureResponse, flags: &str) -> Vec<String> {
    let ConfirmErasureResponse { dropped_count, unconfirmed_count, kept_count, tables, .. } = response;
    let list = format!("yeoul erase{flags} --list --topic {topic} --output json");
    let (dropped, forgotten) = if args.execute { ("dropped", "forgotten") } else { ("to drop", "to forget") };

    let mut lines = vec![format!("Erasures of `{topic}` {dropped}: {dropped_count}.")];
    if *dropped_count == 0 && *kept_count == 0 && tables.is_empty() {
        lines.push(format!("Check the topic's name with `yeoul erase{flags} --list`."));
    }
    if *unconfirmed_count > 0 {
        lines.push(format!("The table has not confirmed {unconfirmed_count} of them, so it can keep their rows."));
    }
    if *kept_count > 0 {
        lines.push(format!("Erasures kept until all nodes and the tier have confirmed: {kept_count}. See `{list}`."));
    }
    let fate = if args.forget_tables { forgotten } else { "kept without --forget-tables" };
    lines.extend(tables.iter().map(|table| format!("Table {fate}: {table}.")));

    if !args.execute {
        lines.push("After a drop, a restored backup can bring the records back.".to_owned());
        lines.push(format!(
            "This is a preview, and nothing has changed. First save the receipts with `{list}`. \
             Add --execute to drop them."
        ));
    }
    lines
}
