//! `yeoul views list` and `describe`.

use admin::topics::views::{self, View};
use client::Cluster;
use client::reading::{ReadError, Reading, Remote, Snapshot};
use protocol::view::CAUSE_HEADER;
use serde_json::{Value, json};
use text::escaped;
use yeoul_tools::connection::{Brokers, now_ms};
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::table::{Form, Table};
use yeoul_tools::terminal::units::{counted, span};

/// The arguments of both commands.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    form: Form,
    #[command(flatten)]
    brokers: Brokers,
}

/// How current a view is.
struct Age {
    /// `current`, `stale` or `unknown`.
    state: &'static str,
    as_of_ms: Option<i64>,
    /// Why it does not advance.
    cause: Option<String>,
}

impl Age {
    async fn of(cluster: &mut Cluster, view: &View) -> Age {
        match cluster.view_age(&view.name).await {
            Ok((as_of_ms @ Some(_), None)) => {
                Age { state: "current", as_of_ms, cause: last_cause(cluster, &view.name).await.ok().flatten() }
            }
            // The broker's sentence begins with the age, which has its own place here.
            Ok((as_of_ms @ Some(_), Some(text))) => {
                Age { state: "stale", as_of_ms, cause: text.splitn(2, ": ").last().map(str::to_owned) }
            }
            Ok((as_of_ms, cause)) => Age { state: "stale", as_of_ms, cause },
            Err(error) => Age { state: "unknown", as_of_ms: None, cause: Some(error.to_string()) },
        }
    }

    fn text(&self) -> String {
        self.as_of_ms.map_or_else(|| "unknown".to_owned(), |ms| span((now_ms() - ms).max(0) as f64 / 1000.0))
    }

    fn json(&self, view: &View) -> Value {
        json!({
            "view": view.name,
            "file": view.file,
            "query": view.query,
            "inputs": view.inputs,
            "state": self.state,
            "asOfMs": self.as_of_ms,
            "ageMaxMs": view.age_max_ms,
            "cause": self.cause,
        })
    }
}

/// Returns the cause in the last progress record, which only its transaction's marker follows.
/// A lookup names it only when the view is too old.
async fn last_cause(cluster: &Cluster, view: &str) -> Result<Option<String>, ReadError> {
    let remote = &mut Remote::new(cluster);
    let mut reading = Reading::new(&Snapshot::take(remote, view, None).await?);
    reading.select(|all| all.start.max(all.end - 2)..all.end);

    let mut cause = None;
    for batch in reading.next(remote).await?.iter().flatten().filter(|batch| batch.is_visible()) {
        let headers = batch.records()?.last().transpose()?.into_iter().flat_map(|record| record.headers);
        cause = headers.filter(|header| *header.key == *CAUSE_HEADER.as_bytes()).find_map(|header| header.value);
    }
    Ok(cause.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Prints a row for each view, and the causes of held views below them.
pub async fn list(args: &Args) -> Result<(), Failure> {
    let mut cluster = args.brokers.connect().await?;
    let (views, hidden) = views::list(&mut cluster).await?;
    if hidden > 0 {
        say(format_args!("The list omits {}, because it needs DescribeConfigs.", counted(hidden, "topic")));
    }

    let mut table = Table::new(&["VIEW", "FILE", "STATE", "AGE", "INPUTS"]);
    let mut causes = String::new();
    let mut objects = Vec::new();
    for view in &views {
        let age = Age::of(&mut cluster, view).await;
        table.add([json!(view.name), json!(view.file), json!(age.state), json!(age.text()), json!(view.inputs)]);
        causes.extend(age.cause.iter().map(|cause| format!("\n{}: {}", view.name, escaped(cause))));
        objects.push(age.json(view));
    }

    let text =
        if views.is_empty() { "No views. `yeoul views run FILE` creates them.".to_owned() } else { table.text() };
    Ok(args.form.output.print((text + &causes).trim_end(), &objects.into())?)
}

/// Prints one view.
pub async fn describe(name: &str, args: &Args) -> Result<(), Failure> {
    let mut cluster = args.brokers.connect().await?;
    let view = views::describe(&mut cluster, name).await;
    let view = view.map_err(|failure| Failure::Failed(format!("Cannot describe `{}`: {failure}", escaped(name))))?;
    let age = Age::of(&mut cluster, &view).await;

    let limit = view.age_max_ms.map(|ms| format!(", of at most {}", span(ms as f64 / 1000.0))).unwrap_or_default();
    let cause = age.cause.as_ref().map(|cause| format!(": {}", escaped(cause))).unwrap_or_default();
    let inputs = if view.inputs.is_empty() { "none in this cluster".to_owned() } else { view.inputs.join(", ") };
    let text = format!(
        "View:   {}\nFile:   {}\nInputs: {}\nState:  {}{cause}\nAge:    {}{limit}\n\n{}",
        view.name,
        escaped(&view.file),
        escaped(&inputs),
        age.state,
        age.text(),
        view.query,
    );
    Ok(args.form.output.print(text, &age.json(&view))?)
}
