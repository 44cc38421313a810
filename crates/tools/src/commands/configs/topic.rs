//! Previews a change of the settings of a topic by a plan of [`admin::topics::settings`].

use admin::topics::settings::{self, LastingLoss, Plan};
use client::{ClientError, Cluster, ConfigResource, ConfigResourceType};
use config::Overrides;

use super::ConfigsArgs;
use super::changes::Changes;
use crate::commands::topics::loss;
use crate::connection::now_ms;
use crate::scripts::is_called_as_script;
use crate::terminal::failure::Failure;
use crate::terminal::progress::waiting;

/// Returns the plan for `--dry-run`, and for a lasting loss without `--execute`. Kafka's script has neither flag.
pub async fn plan_to_preview(
    cluster: &mut Cluster,
    args: &ConfigsArgs,
    resource: &ConfigResource,
    changes: &Changes,
) -> Result<Option<Plan>, ClientError> {
    let topic = &resource.name;
    let can_wait = resource.kind == ConfigResourceType::Topic && !args.execute && !is_called_as_script();
    if !(can_wait && (args.dry_run || settings::is_lasting(cluster, topic, changes).await?)) {
        return Ok(None);
    }
    waiting("finding the effects", settings::plan(cluster, topic, changes, &Overrides::new(), now_ms())).await.map(Some)
}

pub fn preview(args: &ConfigsArgs, plan: &Plan) -> Result<(), Failure> {
    let losses = Vec::from_iter(plan.lasting_losses.iter().map(|loss| lasting_text(&plan.topic, *loss)));
    // After `--alter`, the exit code 0 means that the change is applied.
    if !args.short_form {
        return Err(Failure::Failed(format!("{} Nothing was changed. Add --execute to apply this.", losses.join(" "))));
    }

    let form = args.form;
    for loss in losses {
        form.remark(loss)?;
    }
    for (name, _) in &plan.changes {
        let [from, to] = [&plan.from, &plan.to].map(|values| values.get(name).map_or("the default", String::as_str));
        form.remark(format_args!("Would change {name} from {from} to {to}."))?;
    }
    if plan.starts_compaction {
        form.remark("Compaction deletes each record without a key, or with a newer record of the same key.")?;
    }
    if let Some(deleted) = &plan.loss {
        loss::print(form, deleted)?;
    }
    if let Some(held) = plan.held {
        let amount = loss::amount(held.count);
        let time = client::erasure::utc(held.until_ms).unwrap_or_default();
        form.remark(format_args!(
            "Would keep {amount} with old timestamps at least until {time}, because of their late arrival."
        ))?;
    }
    if !args.dry_run {
        form.end_preview()?;
    }
    Ok(())
}

fn lasting_text(topic: &str, loss: LastingLoss) -> String {
    let LastingLoss::Puts { expiries } = loss else {
        return format!(
            "Topic {topic} would lose its lookups. Retention can then delete current values, and deleted keys can return."
        );
    };
    let expiries = match expiries {
        None => " Waiting expiries would stop.".to_owned(),
        Some(0) => String::new(),
        Some(1) => " 1 waiting expiry would stop.".to_owned(),
        Some(count) => format!(" {count} waiting expiries would stop."),
    };
    format!("Topic {topic} would lose its puts, for good. Producers can then overwrite its values.{expiries}")
}
