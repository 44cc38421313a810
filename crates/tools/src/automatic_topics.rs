//! Topics that the broker creates when a client uses them.
//! `yeoul produce` and `yeoul consume` report them, because the name may be mistyped.

use std::time::Duration;

use client::{ClientError, ClientOptions, Cluster, NewTopic};
use protocol::ErrorCode;
use tokio::time::timeout;

use crate::terminal::failure::{Failure, say};

/// How long a broker may take to create a topic. Apache Kafka creates it after the response.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a consumer looks for its topic before it starts. If no broker responds, the consumer logs it.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Lets the broker create the topic if it does not exist. Fails with the reason if the broker does not create it.
pub async fn create_if_missing(cluster: &mut Cluster, topic: &str) -> Result<(), Failure> {
    if is_missing(lookup(cluster, topic, false).await?) { create(cluster, topic).await } else { Ok(()) }
}

/// Reports in the background whether the broker creates the topic of a consumer.
pub async fn report_if_missing(servers: &[String], options: &ClientOptions, topic: &str) {
    let options = ClientOptions { connect_for: Duration::ZERO, ..options.clone() };
    let search = async {
        let mut cluster = Cluster::connect(&servers.join(","), options).await?;
        let is_missing = is_missing(lookup(&mut cluster, topic, false).await?);
        Ok::<_, ClientError>((cluster, is_missing))
    };
    if let Ok(Ok((mut cluster, true))) = timeout(LOOKUP_TIMEOUT, search).await {
        let topic = topic.to_owned();
        tokio::spawn(async move {
            if let Err(failure) = create(&mut cluster, &topic).await {
                say(format_args!("{}", failure.into_reason()));
            }
        });
    }
}

/// Returns the error code of a topic in the metadata.
async fn lookup(cluster: &mut Cluster, topic: &str, may_create: bool) -> Result<ErrorCode, ClientError> {
    let response = cluster.metadata(Some(&[topic.to_owned()]), may_create).await?;
    Ok(response.topics.first().map_or(ErrorCode::None, |topic| topic.error_code.into()))
}

fn is_missing(code: ErrorCode) -> bool {
    code == ErrorCode::UnknownTopicOrPartition
}

async fn create(cluster: &mut Cluster, topic: &str) -> Result<(), Failure> {
    let code = lookup(cluster, topic, true).await?;
    if code == ErrorCode::TopicAuthorizationFailed {
        return Err(Failure::Failed(format!(
            "the topic `{topic}` does not exist, and this user is not authorized to create it"
        )));
    }
    if is_missing(code) {
        let new = NewTopic { name: topic.to_owned(), ..NewTopic::default() };
        match cluster.validate_topic(&new).await {
            Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => {
                return Err(Failure::Failed(rejected(topic, &error)));
            }
            _ => {}
        }
        let limit = CREATE_TIMEOUT.min(cluster.options().retry_for);
        if !matches!(timeout(limit, cluster.partitions(topic, true)).await, Ok(Ok(_))) {
            return Err(Failure::Failed(format!(
                "the topic `{topic}` does not exist, and the broker does not create topics automatically. \
                 Create it with `yeoul topics --create --topic {topic}`"
            )));
        }
    }
    say(format_args!("The topic `{topic}` did not exist. The broker created it."));
    Ok(())
}

/// Returns the message for a topic that the broker cannot create.
fn rejected(topic: &str, error: &ClientError) -> String {
    let reason = error.to_string();
    let reason = reason.trim_end_matches('.');
    let advice = match error.code() {
        Some(ErrorCode::InvalidReplicationFactor) => format!(
            ". Set default.replication.factor=1 on a single broker, or create the topic with \
             `yeoul topics --create --topic {topic} --replication-factor 1`"
        ),
        _ => String::new(),
    };
    format!("the broker cannot create the topic `{topic}`: {reason}{advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_with_too_many_replicas_is_an_error_that_names_the_setting() {
        let message = Some("only 1 broker(s) are registered.".to_owned());
        let error = ClientError::Refused { code: ErrorCode::InvalidReplicationFactor, message };
        let text = rejected("t", &error);
        assert!(text.contains("`t`: only 1 broker(s) are registered. Set default.replication.factor=1 "), "{text}");
    }
}
