//! Measures the workload of a cluster with Kafka's admin requests, so the cluster can also be Apache Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::{ClientError, Cluster};
use config::keys::topic::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS};
use plan::{MIB, Workload};
use protocol::TopicPartition;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use tokio::time::sleep;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::progress::waiting;
use yeoul_tools::terminal::units::{counted, size};

use super::PlanArgs;
use crate::commands::rebalance::survey::Survey;

/// A partition that shrinks has no rate in that step. The other steps replace it.
const STEPS: u32 = 4;
/// A cluster with fewer bytes per second is idle.
const RATE_MIN: f64 = 2.0;
const TOPICS_PER_REQUEST: usize = 500;

/// Bytes per second, for each partition that has grown.
type Rates = BTreeMap<TopicPartition, f64>;

/// A group of any type.
struct Group {
    has_members: bool,
    offsets: BTreeMap<TopicPartition, i64>,
}

/// Returns the workload of all topics except the internal topics.
/// Skips the requests for a read rate and a retention that flags set.
pub async fn workload(args: &PlanArgs) -> Result<Workload, Failure> {
    let cluster = &mut args.brokers.connect().await?;
    let topics = cluster.topics().await?.into_iter().filter(|topic| !topic.is_internal);
    let topics: BTreeSet<String> = topics.filter_map(|topic| topic.name).collect();

    let earlier = groups(cluster, args).await?;
    let sampled = waiting("measuring the traffic", sample(cluster, args.sample_seconds)).await;
    let (mut survey, mut rates) =
        sampled.map_err(|error| failed("the size of the logs", &error, "--write instead of --bootstrap-server"))?;
    survey.partitions.retain(|partition, _| topics.contains(&*partition.topic));
    rates.retain(|partition, rate| *rate > 0.0 && survey.partitions.contains_key(partition));

    let mut workload = layout(&survey, &rates, cluster.options().security.tls().is_some());
    let written = rates.values().sum::<f64>();
    let seconds = args.sample_seconds;
    if written >= RATE_MIN {
        let read = read_rate(&earlier, &groups(cluster, args).await?, &rates);
        workload.write = written / MIB;
        workload.read = read / MIB;
        if args.retention.is_none() {
            workload.retention_hours =
                (kept_bytes(cluster, &survey, &rates).await? / written / 3600.0).clamp(0.01, 876_000.0);
        }
    } else if args.write_rate().is_none() {
        return Err(Failure::failed(format_args!(
            "No producer wrote during {seconds} s. Measure longer with --sample-seconds, or give a rate such as --write 10MiB/s."
        )));
    }

    args.form.remark_text(format_args!(
        "Measured for {seconds} s: {}, which store {} without replicas. Producers wrote {}/s.\n\
         The plan counts each active group once. It misses consumers without a group, and idle topics. Flags override the measurements.\n\
         Without flags, the replicas are those of this cluster, and the zones are its racks. For production, give --replicas 3 --zones 3.\n",
        counted(survey.partitions.len(), "partition"),
        size(survey.partitions.keys().map(|partition| survey.bytes(partition)).sum()),
        size(written as u64),
    ))?;
    Ok(workload)
}

fn failed(subject: &str, error: &ClientError, advice: &str) -> Failure {
    Failure::failed(format_args!("Cannot read {subject}: {error}. To plan without this request, give {advice}."))
}

/// Returns the last survey, and the average growth of each partition.
async fn sample(cluster: &mut Cluster, seconds: u16) -> Result<(Survey, Rates), ClientError> {
    let mut survey = Survey::take(cluster).await?;
    let mut steps = BTreeMap::<_, Vec<f64>>::new();
    for _ in 0..STEPS {
        sleep(Duration::from_secs(seconds.into()) / STEPS).await;
        survey = Survey::take(cluster).await?.with_traffic_since(&survey);
        for (partition, rate) in &survey.traffic {
            steps.entry(partition.clone()).or_default().push(*rate as f64);
        }
    }

    let averages =
        steps.into_iter().map(|(partition, rates)| (partition, rates.iter().sum::<f64>() / rates.len() as f64));
    Ok((survey, averages.collect()))
}

/// Returns the default workload with the cluster's replicas, zones and partitions.
/// Busy partitions decide the number of replicas.
fn layout(survey: &Survey, rates: &Rates, has_tls: bool) -> Workload {
    let default = Workload::new(1.0);
    let weight =
        |partition: &TopicPartition| if rates.is_empty() { 1.0 } else { rates.get(partition).copied().unwrap_or(0.0) };
    let copies: f64 =
        survey.partitions.iter().map(|(partition, it)| weight(partition) * it.replicas.len() as f64).sum();
    let replicas = copies / survey.partitions.keys().map(weight).sum::<f64>();
    Workload {
        replicas: if replicas.is_nan() { default.replicas } else { replicas.round() as u32 },
        // A site can have many racks, but clusters in a cloud rarely use more than three zones.
        zones: BTreeSet::from_iter(survey.racks.values().flatten()).len().clamp(1, 3) as u32,
        partitions: survey.partitions.len().max(1) as u32,
        has_tls,
        ..default
    }
}

async fn groups(cluster: &mut Cluster, args: &PlanArgs) -> Result<BTreeMap<String, Group>, Failure> {
    if args.read.is_some() {
        return Ok(BTreeMap::new());
    }
    waiting("reading the groups", read_groups(cluster))
        .await
        .map_err(|error| failed("the offsets of the groups", &error, "--read"))
}

async fn read_groups(cluster: &mut Cluster) -> Result<BTreeMap<String, Group>, ClientError> {
    let mut groups = BTreeMap::new();
    for group in cluster.list_groups().await? {
        let offsets = if group.protocol_type == "share" {
            cluster.share_group_offsets(&group.group_id).await?.into_keys().map(|partition| (partition, 0)).collect()
        } else {
            let committed = cluster.group_offsets(&group.group_id).await?;
            committed.into_iter().map(|(partition, it)| (partition, it.offset)).collect()
        };
        let has_members = !["empty", "dead"].contains(&group.group_state.to_lowercase().as_str());
        groups.insert(group.group_id, Group { has_members, offsets });
    }
    Ok(groups)
}

/// In the long run, a group reads each record once. Its commits are too rare for a rate, and a group that catches up
/// would distort it. Flink commits without members.
fn read_rate(earlier: &BTreeMap<String, Group>, now: &BTreeMap<String, Group>, rates: &Rates) -> f64 {
    let is_active = |(id, group): &(&String, &Group)| {
        group.has_members || earlier.get(*id).is_none_or(|it| it.offsets != group.offsets)
    };
    let partitions = now.iter().filter(is_active).flat_map(|(_, group)| group.offsets.keys());
    partitions.filter_map(|partition| rates.get(partition)).fold(0.0, |sum, rate| sum + rate)
}

/// Returns the size that the growing partitions will reach, without replicas.
async fn kept_bytes(cluster: &mut Cluster, survey: &Survey, rates: &Rates) -> Result<f64, Failure> {
    let mut topics: Vec<String> = rates.keys().map(|it| it.topic.to_string()).collect();
    topics.dedup();
    let mut settings = BTreeMap::new();
    for names in topics.chunks(TOPICS_PER_REQUEST) {
        let configs = cluster.topic_configs(names).await;
        let configs = configs.map_err(|error| failed("the settings of the topics", &error, "--retention"))?;
        settings.extend(names.iter().map(String::as_str).zip(configs));
    }

    let kept = |(partition, rate): (&TopicPartition, &f64)| {
        let topic = &*partition.topic;
        let bytes = final_bytes(settings.get(topic).map_or(&[][..], Vec::as_slice), *rate, survey.bytes(partition));
        let advice = "Give a time to plan for, such as --retention 365d";
        bytes.ok_or_else(|| Failure::failed(format_args!("The topic {topic} keeps its records forever. {advice}.")))
    };
    rates.iter().map(kept).sum()
}

/// Returns the size at which retention holds a partition, or `None` if it grows forever.
/// A compacted partition keeps its size.
fn final_bytes(settings: &[DescribeConfigsResourceResult], rate: f64, bytes: u64) -> Option<f64> {
    let text = |name: &str| settings.iter().find(|setting| setting.name == name)?.value.as_deref();
    let limit = |name: &str| text(name)?.parse::<f64>().ok().filter(|limit| *limit >= 0.0);
    if text(CLEANUP_POLICY.name) == Some("compact") {
        return Some(bytes as f64);
    }
    [limit(RETENTION_MS.name).map(|ms| rate * ms / 1000.0), limit(RETENTION_BYTES.name)]
        .into_iter()
        .flatten()
        .reduce(f64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_with_members_or_new_commits_read() {
        let partition = TopicPartition::new("orders", 0);
        let group = |id: &str, has_members, offset| {
            (id.to_owned(), Group { has_members, offsets: [(partition.clone(), offset)].into() })
        };
        let earlier = [group("members", true, 1), group("commits", false, 1), group("gone", false, 1)].into();
        let now = [group("members", true, 1), group("commits", false, 2), group("gone", false, 1)].into();
        assert_eq!(read_rate(&earlier, &now, &[(partition, 10.0)].into()), 20.0);
    }

    #[test]
    fn the_stricter_retention_limits_a_partition() {
        let bytes = |policy: &str, ms: &str, bytes: &str| {
            let setting = |(name, value): (&str, &str)| DescribeConfigsResourceResult {
                name: name.to_owned(),
                value: Some(value.to_owned()),
                ..Default::default()
            };
            final_bytes(
                &[("cleanup.policy", policy), ("retention.ms", ms), ("retention.bytes", bytes)].map(setting),
                10.0,
                7,
            )
        };
        assert_eq!([bytes("delete", "5000", "-1"), bytes("delete", "5000", "20")], [Some(50.0), Some(20.0)]);
        assert_eq!([bytes("compact", "5000", "20"), bytes("delete", "-1", "-1")], [Some(7.0), None]);
    }
}
