//! Lists the views of a cluster, and deletes a view with the offsets that only it needs.

use client::{ClientError, Cluster};
use config::keys::topic::{YEOUL_VIEW_AGE_MAX_MS, YEOUL_VIEW_FILE, YEOUL_VIEW_INPUTS, YEOUL_VIEW_QUERY};
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::view::GROUP_PREFIX;
use protocol::{ErrorCode, TopicPartition};
use text::shell_word;
use thiserror::Error;

use super::settings::Settings;
use super::{check, delete};

/// Why a view is not described or deleted.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Failure {
    #[error("the topic is no view. `yeoul views` lists the views")]
    NoView,
    #[error("its topic is deleted, but group {} keeps its offsets: {cause}", shell_word(.group))]
    OffsetsRemain { group: String, cause: ClientError },
    #[error(transparent)]
    Topic(#[from] super::Failure),
    #[error(transparent)]
    Request(#[from] ClientError),
}

/// The settings that [`View`] has.
const KEYS: [&str; 4] =
    [YEOUL_VIEW_QUERY.name, YEOUL_VIEW_FILE.name, YEOUL_VIEW_INPUTS.name, YEOUL_VIEW_AGE_MAX_MS.name];

/// A topic with `yeoul.view.query`.
#[derive(Clone, Debug)]
pub struct View {
    /// The name of the topic.
    pub name: String,
    /// The name of its file, without the extension.
    pub file: String,
    /// Its SELECT.
    pub query: String,
    /// The topics of this cluster that it reads.
    pub inputs: Vec<String>,
    /// The age beyond which it refuses lookups.
    pub age_max_ms: Option<i64>,
}

impl View {
    fn of(name: &str, settings: &Settings) -> Option<View> {
        Some(View {
            name: name.to_owned(),
            query: settings.get(YEOUL_VIEW_QUERY).filter(|query| !query.trim().is_empty())?,
            file: settings.get(YEOUL_VIEW_FILE).unwrap_or_default(),
            inputs: settings.get(YEOUL_VIEW_INPUTS).unwrap_or_default(),
            age_max_ms: settings.get(YEOUL_VIEW_AGE_MAX_MS),
        })
    }

    /// Returns the group to which the runner of its file commits offsets.
    pub fn group(&self) -> String {
        format!("{GROUP_PREFIX}{}", self.file)
    }
}

/// Returns a view. It fails for another topic.
pub async fn describe(cluster: &mut Cluster, name: &str) -> Result<View, Failure> {
    View::of(name, &Settings::read(cluster, name).await?).ok_or(Failure::NoView)
}

/// Returns the views by name, and the number of topics whose settings the user may not read.
pub async fn list(cluster: &mut Cluster) -> Result<(Vec<View>, usize), ClientError> {
    let resource = |resource_name| DescribeConfigsResource {
        resource_type: client::ConfigResourceType::Topic.code(),
        resource_name,
        configuration_keys: Some(KEYS.map(str::to_owned).into()),
    };
    let names = cluster.topics().await?.into_iter().filter(|topic| !topic.is_internal).filter_map(|topic| topic.name);
    let request = DescribeConfigsRequest { resources: names.map(resource).collect(), ..Default::default() };

    let mut views = Vec::new();
    let mut hidden = 0;
    for result in cluster.call_any(&request).await?.results {
        match ErrorCode::from(result.error_code) {
            ErrorCode::TopicAuthorizationFailed => hidden += 1,
            ErrorCode::UnknownTopicOrPartition => {}
            _ => check(result.error_code, result.error_message)?,
        }
        let values = result.configs.into_iter().filter_map(|setting| Some((setting.name, setting.value?))).collect();
        views.extend(View::of(&result.resource_name, &Settings { values, ..Settings::default() }));
    }
    views.sort_by(|a, b| a.name.cmp(&b.name));
    Ok((views, hidden))
}

/// The effects of deleting a view.
pub struct Plan {
    /// The view.
    pub view: View,
    /// The deletion of its topic.
    pub topic: delete::Plan,
    /// The views that read it.
    pub dependents: Vec<String>,
    /// The offsets of [its group](View::group) that no other view of its file needs.
    pub offsets: Vec<TopicPartition>,
    /// Whether its file has no other view, so that the whole group is deleted.
    pub is_last: bool,
}

/// Returns the effects of deleting a view.
pub async fn plan(cluster: &mut Cluster, name: &str) -> Result<Plan, Failure> {
    let view = describe(cluster, name).await?;
    let topic = delete::plan(cluster, name).await?;
    let (mut others, _) = list(cluster).await?;
    others.retain(|other| other.name != name);

    let reads = |view: &View, topic: &str| view.inputs.iter().any(|input| input == topic);
    let dependents = others.iter().filter(|other| reads(other, name)).map(|other| other.name.clone()).collect();

    others.retain(|other| other.file == view.file);
    let mut offsets = Vec::from_iter(cluster.group_offsets(&view.group()).await?.into_keys());
    offsets.retain(|it| reads(&view, &it.topic) && !others.iter().any(|other| reads(other, &it.topic)));
    Ok(Plan { view, topic, dependents, offsets, is_last: others.is_empty() })
}

/// Deletes the view, and then its offsets, which would else keep compaction waiting and show a growing lag.
pub async fn apply(cluster: &mut Cluster, plan: &Plan) -> Result<(), Failure> {
    delete::apply(cluster, &plan.topic).await?;

    let group = plan.view.group();
    let deleted = if plan.is_last {
        cluster.delete_group(&group).await
    } else if plan.offsets.is_empty() {
        Ok(())
    } else {
        cluster.delete_group_offsets(&group, &plan.offsets).await.and_then(|each| each.into_values().collect())
    };
    match deleted {
        Err(cause) if cause.code() != Some(ErrorCode::GroupIdNotFound) => Err(Failure::OffsetsRemain { group, cause }),
        _ => Ok(()),
    }
}
