//! The options of a consumer and of a group member, from Kafka's client settings.

use std::time::Duration;

use client::{AcquireMode, Assignor, ConsumerOptions, GroupOptions, GroupProtocol, ShareOptions, Start};
use config::keys::client::*;
use host::OsRandom;

use crate::commands::consumer_groups::time::parse_duration;
use crate::connection::{Settings, invalid};
use crate::java::uuid::random_uuid;
use crate::terminal::failure::Failure;

/// Settings for members of classic groups. With the consumer protocol, the coordinator determines them.
const CLASSIC_ONLY: [&str; 3] =
    [PARTITION_ASSIGNMENT_STRATEGY.name, HEARTBEAT_INTERVAL_MS.name, SESSION_TIMEOUT_MS.name];
/// Settings that a share consumer rejects, in the order of Kafka's message. The group's configs replace most of them.
const NOT_IN_SHARE_GROUPS: [&str; 10] = [
    AUTO_OFFSET_RESET.name,
    ENABLE_AUTO_COMMIT.name,
    GROUP_INSTANCE_ID.name,
    ISOLATION_LEVEL.name,
    PARTITION_ASSIGNMENT_STRATEGY.name,
    INTERCEPTOR_CLASSES.name,
    SESSION_TIMEOUT_MS.name,
    HEARTBEAT_INTERVAL_MS.name,
    GROUP_PROTOCOL.name,
    GROUP_REMOTE_ASSIGNOR.name,
];

/// Returns the options of a consumer.
pub fn consumer_options(settings: &Settings, reset: Start) -> Result<ConsumerOptions, Failure> {
    let default = ConsumerOptions::default();
    // Only to reject the settings of the other protocol.
    group_protocol(settings)?;
    let levels = ["read_committed", "read_uncommitted"];
    let level = settings.one_of(ISOLATION_LEVEL, &levels)?;
    Ok(ConsumerOptions {
        read_committed: level == Some("read_committed"),
        wait_max: settings.millis(FETCH_MAX_WAIT_MS, default.wait_max)?,
        fetch_bytes_max: settings.number(FETCH_MAX_BYTES, default.fetch_bytes_max)?,
        partition_bytes_max: settings.number(MAX_PARTITION_FETCH_BYTES, default.partition_bytes_max)?,
        // With a maximum of 0, the consumer would never return a record.
        poll_records_max: settings.number(MAX_POLL_RECORDS, default.poll_records_max)?.max(1),
        reset,
        rack: settings.text(CLIENT_RACK).unwrap_or_default().to_owned(),
        ..default
    })
}

/// Returns the value of `auto.offset.reset`, if it is set.
pub fn reset_policy(settings: &Settings) -> Result<Option<Start>, Failure> {
    let key = AUTO_OFFSET_RESET;
    let Some(text) = settings.text(key) else { return Ok(None) };

    let since = |text: &str| u64::try_from(parse_duration(text).ok()?).ok().map(Duration::from_millis);
    let start = match text {
        "earliest" => Some(Start::Earliest),
        "latest" => Some(Start::Latest),
        "none" => Some(Start::Fail),
        _ => text.strip_prefix("by_duration:").and_then(since).map(Start::Since),
    };

    if start.is_none() {
        let words =
            "The value must be either 'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'.";
        return Err(invalid(key, text, &format!("Invalid value `{text}` for configuration {key}. {words}")));
    }
    Ok(start)
}

/// Returns the assignors, which can be named like in Kafka or by the class names of Kafka.
fn assignors(settings: &Settings, default: Vec<Assignor>) -> Result<Vec<Assignor>, Failure> {
    let Some(list) = settings.text(PARTITION_ASSIGNMENT_STRATEGY) else { return Ok(default) };
    let known = |name: &str| {
        Assignor::named(name).ok_or_else(|| invalid(PARTITION_ASSIGNMENT_STRATEGY, name, "unsupported assignor"))
    };
    list.split(',').map(|name| known(name.trim())).collect()
}

/// Returns the group protocol. Rejects settings that belong to the other protocol.
fn group_protocol(settings: &Settings) -> Result<GroupProtocol, Failure> {
    let key = GROUP_PROTOCOL;
    let name = settings.text(key).unwrap_or("classic").to_ascii_uppercase();
    let unsupported: &[&str] = match name.as_str() {
        "CLASSIC" => &[GROUP_REMOTE_ASSIGNOR.name],
        "CONSUMER" => &CLASSIC_ONLY,
        _ => {
            let text = settings.text(key).unwrap_or_default();
            return Err(invalid(key, text, "String must be one of (case insensitive): CONSUMER, CLASSIC"));
        }
    };
    if let Some(unsupported) = settings.set_among(unsupported).first() {
        return Err(Failure::failed(format!("{unsupported} cannot be set when group.protocol={name}")));
    }

    if name == "CLASSIC" {
        return Ok(GroupProtocol::Classic);
    }
    let remote_assignor = settings.text(GROUP_REMOTE_ASSIGNOR).map(str::to_owned);
    Ok(GroupProtocol::Consumer { member_id: random_uuid(&OsRandom), remote_assignor })
}

/// Returns whether the classic group protocol is used. `group_protocol` rejects invalid values.
pub fn is_classic(settings: &Settings) -> bool {
    settings.text(GROUP_PROTOCOL).is_none_or(|name| name.eq_ignore_ascii_case("classic"))
}

/// Returns the maximum time between two polls, which must not be 0.
fn poll_interval_max(settings: &Settings, default: Duration) -> Result<Duration, Failure> {
    let key = MAX_POLL_INTERVAL_MS;
    let interval = settings.millis(key, default)?;
    if interval.is_zero() {
        return Err(invalid(key, "0", "Value must be at least 1"));
    }
    Ok(interval)
}

/// Returns the options of a group member.
pub fn group_options(settings: &Settings, id: String) -> Result<GroupOptions, Failure> {
    if id.is_empty() {
        return Err(Failure::failed("The group ID must not be empty"));
    }

    let default = GroupOptions::new(id);
    let interval = settings.millis(AUTO_COMMIT_INTERVAL_MS, Duration::from_secs(5))?;
    Ok(GroupOptions {
        protocol: group_protocol(settings)?,
        session_timeout: settings.millis(SESSION_TIMEOUT_MS, default.session_timeout)?,
        poll_interval_max: poll_interval_max(settings, default.poll_interval_max)?,
        heartbeat_interval: settings.millis(HEARTBEAT_INTERVAL_MS, default.heartbeat_interval)?,
        assignors: assignors(settings, default.assignors.clone())?,
        instance_id: settings.text(GROUP_INSTANCE_ID).map(str::to_owned),
        auto_commit_interval: settings.boolean(ENABLE_AUTO_COMMIT, true)?.then_some(interval),
        ..default
    })
}

/// Returns the options of a member of a share group. Each call creates a new member ID.
pub fn share_options(settings: &Settings, id: String) -> Result<(ConsumerOptions, ShareOptions), Failure> {
    let rejected = settings.set_among(&NOT_IN_SHARE_GROUPS);
    if !rejected.is_empty() {
        return Err(Failure::failed(format!("{} cannot be set when using a share group.", rejected.join(", "))));
    }

    let GroupOptions { group_id, poll_interval_max, .. } = group_options(settings, id)?;
    let mode = settings.one_of(SHARE_ACQUIRE_MODE, &["batch_optimized", "record_limit"])?;
    let acquire_mode = match mode {
        Some("record_limit") => AcquireMode::RecordLimit,
        _ => AcquireMode::BatchOptimized,
    };
    let share = ShareOptions { group_id, member_id: random_uuid(&OsRandom), acquire_mode, poll_interval_max };
    Ok((consumer_options(settings, Start::Latest)?, share))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[&str]) -> Settings {
        let pairs: Vec<String> = pairs.iter().map(|pair| (*pair).to_owned()).collect();
        Settings::read(None, &pairs).unwrap()
    }

    fn options(pairs: &[&str]) -> Result<GroupOptions, Failure> {
        group_options(&settings(pairs), "g".to_owned())
    }

    #[test]
    fn assignors_have_names_and_class_names() {
        let chosen =
            |list: &str| options(&[&format!("partition.assignment.strategy={list}")]).map(|options| options.assignors);
        let sticky = Assignor::Sticky;
        let cooperative = Assignor::CooperativeSticky;
        assert_eq!(chosen(&format!("{}, range", sticky.class())), Ok(vec![sticky, Assignor::Range]));
        assert_eq!(chosen(cooperative.class()), Ok(vec![cooperative]));
        assert_eq!(chosen("cooperative-sticky"), Ok(vec![cooperative]));
        assert!(chosen("com.example.Mine").is_err());
        assert_eq!(options(&[]).unwrap().assignors, [Assignor::Range, cooperative]);
    }

    #[test]
    fn the_maximum_poll_interval_must_not_be_zero() {
        let interval = |pairs: &[&str]| options(pairs).map(|options| options.poll_interval_max);
        assert_eq!(interval(&[]), Ok(Duration::from_secs(300)));
        assert_eq!(interval(&["max.poll.interval.ms=7000"]), Ok(Duration::from_secs(7)));
        let words = "Invalid value 0 for configuration max.poll.interval.ms: Value must be at least 1";
        assert_eq!(interval(&["max.poll.interval.ms=0"]), Err(Failure::Failed(words.to_owned())));
    }

    #[test]
    fn each_protocol_rejects_the_settings_of_the_other() {
        assert_eq!(options(&["group.protocol=Classic"]).unwrap().protocol, GroupProtocol::Classic);
        let remote = options(&["group.protocol=consumer", "group.remote.assignor=uniform"]).unwrap().protocol;
        assert!(matches!(remote, GroupProtocol::Consumer { remote_assignor: Some(name), .. } if name == "uniform"));
        for (pairs, words) in [
            (
                ["group.protocol=consumer", "session.timeout.ms=9000"],
                "session.timeout.ms cannot be set when group.protocol=CONSUMER",
            ),
            (
                ["group.protocol=classic", "group.remote.assignor=range"],
                "group.remote.assignor cannot be set when group.protocol=CLASSIC",
            ),
            (
                ["group.protocol=nope", "group.id=g"],
                "Invalid value nope for configuration group.protocol: \
                 String must be one of (case insensitive): CONSUMER, CLASSIC",
            ),
        ] {
            assert_eq!(options(&pairs).unwrap_err(), Failure::Failed(words.to_owned()));
        }
    }

    #[test]
    fn a_reset_policy_is_a_name_or_a_duration() {
        let reset = |text: &str| reset_policy(&settings(&[&format!("auto.offset.reset={text}")]));
        assert_eq!(reset("earliest"), Ok(Some(Start::Earliest)));
        assert_eq!(reset("none"), Ok(Some(Start::Fail)));
        assert_eq!(reset("by_duration:P1DT1S"), Ok(Some(Start::Since(Duration::from_secs(86_401)))));
        assert_eq!(reset_policy(&settings(&[])), Ok(None));
        let words = "Invalid value NONE for configuration auto.offset.reset: Invalid value `NONE` for configuration \
                     auto.offset.reset. The value must be either 'earliest', 'latest', 'none' or of the format \
                     'by_duration:<PnDTnHnMn.nS.>'.";
        assert_eq!(reset("NONE"), Err(Failure::Failed(words.to_owned())));
        assert!(reset("by_duration:-PT1S").is_err() && reset("by_duration:foo").is_err());
    }
}
