//! The advice for nodes and replicas that do not work.

use std::collections::BTreeSet;

use super::{Advice, Command, Sentence, Value, count, name, number, say, say_n};
use crate::{Fault, ReplicaFault};

/// The nodes that a sentence names.
const NODES_MAX: usize = 8;

/// Returns a list such as `2, 3`.
pub fn node_ids(nodes: &[i32]) -> String {
    let ids: Vec<_> = nodes.iter().take(NODES_MAX).map(i32::to_string).collect();
    ids.join(", ") + if nodes.len() > NODES_MAX { ", …" } else { "" }
}

fn ids(nodes: &[i32]) -> Value {
    Value::Name(node_ids(nodes))
}

pub(super) fn restart(brokers: &[i32]) -> Sentence {
    match brokers {
        [] => say!("Check the brokers and their disks."),
        [id] => say!("Start broker {id}, or check its log.", id = number(*id)),
        _ => say!("Start the brokers {ids}, or check their logs.", ids = ids(brokers)),
    }
}

/// `controllers` are the voters that do not answer, and `brokers` the absent brokers. `partitions` do not work.
/// `isolated` is a broker that is cut off.
pub(super) fn no_controller(
    voters: usize,
    controllers: &[i32],
    brokers: &[i32],
    partitions: usize,
    isolated: Option<i32>,
    clients_work: Option<bool>,
) -> Advice {
    let advice = Advice::new(match partitions {
        0 => say!("No active controller answers"),
        _ => say_n!(
            partitions,
            "No active controller answers, and {n} partition does not work",
            "No active controller answers, and {n} partitions do not work"
        ),
    });

    let running = voters - controllers.len();
    let majority = voters / 2 + 1;
    let cause = if voters == 0 {
        None
    } else if running < majority {
        Some(say!(
            "Controllers that answer: {some} of {all}. The cluster needs {majority}.",
            some = count(running),
            all = count(voters),
            majority = count(majority)
        ))
    } else {
        Some(say!(
            "A majority of the controllers answers, but they have not elected a leader. A controller with an empty disk does not vote."
        ))
    };
    let effect = match clients_work {
        None => say!("It is unknown whether clients can work."),
        Some(true) => {
            say!("Running producers and consumers work until a broker stops. Topics and leaders cannot change.")
        }
        Some(false) => say!(
            "No controller can replace the missing brokers, so messages with `acks=all` fail, and consumers get no new messages."
        ),
    };

    let absent = Vec::from_iter(controllers.iter().chain(brokers).copied().collect::<BTreeSet<_>>());
    let start = match absent[..] {
        _ if voters == 0 && absent.is_empty() => {
            say!("Start the controllers. If they run, check their logs and the network.")
        }
        [] => say!("If this lasts, check the logs of the controllers, and the network between them."),
        [id] => say!("Start node {id}. If it runs, check its log and the network.", id = number(id)),
        _ => say!("Start the nodes {ids}. If they run, check their logs and the network.", ids = ids(&absent)),
    };
    let advice = advice.because(cause).because(effect).then(start);

    // One of two voters is no majority, so only a takeover continues without the other machine.
    if let (2, [id]) = (voters, controllers)
        && brokers.contains(id)
    {
        return advice.then(say!(
            "To continue without node {id}, switch it off, and restart the other voter with `yeoul server FILE --take-over`. Never do this on both machines.",
            id = number(*id)
        ));
    }

    let cut_off = isolated.map(|id| {
        say!(
            "If only broker {id} is cut off, the other brokers still work: check them with `yeoul status`.",
            id = number(id)
        )
    });
    advice.then_all(cut_off.map(Into::into)).then(say!(
        "If half or more of the controllers have lost their disks for good, see `yeoul storage recover-quorum --help`."
    ))
}

pub(super) fn unreachable(brokers: &[i32], partitions: usize) -> Advice {
    let waiting = say_n!(
        partitions,
        "{n} partition commits no messages until the controller or its leader removes the missing replicas.",
        "{n} partitions commit no messages until the controller or their leaders remove the missing replicas."
    );

    Advice::new(match brokers {
        [id] => say!("Broker {id} accepts no connection", id = number(*id)),
        _ => say!("The brokers {ids} accept no connection", ids = ids(brokers)),
    })
    .because((partitions > 0).then_some(waiting))
    .then(restart(brokers))
    .then(say!("If this lasts, check the network between the brokers."))
}

pub(super) fn no_leader(partitions: usize, topic: &str, more_topics: usize, brokers: &[i32]) -> Advice {
    Advice::new(say_n!(partitions, "{n} partition has no leader", "{n} partitions have no leader"))
        .because(match more_topics {
            0 => say!("Producers and consumers of {topic} fail.", topic = name(topic)),
            _ => say_n!(
                more_topics,
                "Producers and consumers of {topic} and {n} more topic fail.",
                "Producers and consumers of {topic} and {n} more topics fail.",
                topic = name(topic)
            ),
        })
        .then(restart(brokers))
        .then(say!(
            "If a broker's disks are gone for good, first run an unclean `yeoul leader-election`, so that a replica with older messages leads. Then start it empty with `yeoul server FILE --replace --accept-data-loss`."
        ))
}

pub(super) fn lost(
    partitions: usize,
    topic: &str,
    partition: i32,
    is_backed_up: bool,
    connection: &[String],
) -> Advice {
    let elect = Command::new("leader-election", connection).option("--election-type", "unclean");
    let accept = if is_backed_up {
        say!(
            "Then elect a leader for each partition. With this command, partition {partition} of {topic} loads its backup:",
            partition = number(partition),
            topic = name(topic)
        )
    } else {
        say!(
            "Then accept the loss for each partition. This command brings partition {partition} of {topic} back empty:",
            partition = number(partition),
            topic = name(topic)
        )
    };

    Advice::new(say_n!(
        partitions,
        "{n} partition has lost all its replicas",
        "{n} partitions have lost all their replicas"
    ))
    .because(say!("No broker has their log directories, so their producers and consumers fail."))
    .then(say!("If a disk has only failed or is not mounted, repair it, and restart its broker."))
    .then(say!("If a failed disk is gone for good, replace it or remove it from `log.dirs`, and restart its broker."))
    .then(accept.run(elect.option("--topic", topic).option("--partition", partition)))
}

pub(super) fn hidden_failure() -> Advice {
    Advice::new(say!("Producers or consumers fail"))
        .because(say!("The details need the permission `Describe` for the cluster and for all topics."))
}

pub(super) fn refused_schemas(partitions: usize, connection: &[String]) -> Advice {
    let command = |words| Command::on_topic(words, "_schemas", connection);
    Advice::new(say!("The schema registry refuses the topic `_schemas`")).then(match partitions {
        1 => say!("It needs compaction without retention, which would delete schemas:")
            .run(command("topics alter").option("--config", "cleanup.policy=compact")),
        _ => say!("It needs a single partition. Copy the records that you need, and then delete the topic with all its records:")
            .run(command("topics delete").flag("--execute")),
    })
}

pub(super) fn hanging_disk(id: i32) -> Advice {
    Advice::new(say!("A disk of broker {id} hangs", id = number(id)))
        .because(say!("It has finished no write for `broker.session.timeout.ms`. The broker gives up its partitions and its clients, unless it is the last broker."))
        .because(say!("The figures of its own console can be outdated."))
        .then(say!("Check the disk and the kernel's log. The broker returns by itself when the disk has worked for a while."))
}

pub(super) fn isolated(id: i32) -> Advice {
    Advice::new(say!("Broker {id} is cut off", id = number(id)))
        .because(say!("Neither a controller nor a follower answers it, so it rejects reads and writes of partitions that can have another leader."))
        .then(say!("Check the network of broker {id}.", id = number(id)))
}

pub(super) fn controller_down(id: i32, up_to_date: usize, voters: usize) -> Advice {
    Advice::new(say!("Controller {id} is down or behind", id = number(id)))
        .because(say!(
            "{some} of {all} controllers are up to date. The cluster works as long as {majority} are.",
            some = count(up_to_date),
            all = count(voters),
            majority = count(voters / 2 + 1)
        ))
        .then(say!("Start node {id}. If it runs, check its log and the network.", id = number(id)))
}

pub(super) fn recovering_controller(id: i32) -> Advice {
    Advice::new(say!("Controller {id} does not vote yet", id = number(id)))
        .because(say!("It has started with an empty disk, and must first reach a majority of the other controllers."))
        .then(say!("Start the other controllers, and check their addresses. Do not stop a node meanwhile."))
}

pub(super) fn observing_controller(id: i32) -> Advice {
    Advice::new(say!("Controller {id} is no voter", id = number(id)))
        .because(say!("It only copies the metadata, so it cannot take over from a failed controller."))
        .then(say!("If it replaces a failed controller, restart it with `--replace`. Otherwise, run `yeoul metadata-quorum --bootstrap-server HOST:PORT --command-config FILE add-controller` with its settings file."))
}

pub(super) fn faulty_replicas(partitions: usize, first: &ReplicaFault, connection: &[String]) -> Advice {
    let id = || number(first.broker);
    let about = |headline| {
        Advice::new(headline).because(say_n!(
            partitions,
            "This affects partition {partition} of {topic}.",
            "This affects {n} partitions, such as partition {partition} of {topic}.",
            partition = number(first.partition),
            topic = name(&first.topic)
        ))
    };
    let check_machine = say!("Check the disks and the network of broker {id}.", id = id());
    let findings = Command::new("scrub", connection).flag("--status");
    let raise_index_limit =
        say!("Raise the limit. Replace BYTES, and allow 25 bytes for each key of all topics with lookups:").run(
            Command::new("configs", connection)
                .flag("--alter")
                .flag("--broker-defaults")
                .option("--add-config", "yeoul.get.bytes.max=BYTES"),
        );
    let offset = first.offset.unwrap_or_default();

    match first.fault {
        Fault::UnusableLeader | Fault::UnusableFollower => about(say!("Broker {id} cannot open the files of a partition", id = id()))
            .because(first.fault.stops_clients().then(|| say!("It is the leader, so producers and consumers fail.")))
            .then(say!("Its log names the files and the remedy. If a disk has failed, replace it or remove it from `log.dirs`, and restart the broker.")),
        Fault::LoadingLeader | Fault::LoadingFollower => about(say!("Broker {id} loads the backup of a partition", id = id()))
            .because(say!("Its replica lacks messages that the backup has, so it waits for the store."))
            .because(first.fault.stops_clients().then(|| say!("It is the leader, so producers and consumers fail.")))
            .then(say!("Wait, and fix any error of tiered storage that this broker reports."))
            .then(say!("To continue without the backup's messages, end any `yeoul.deletion.protection` of the topic, and switch its backup off. The partition can then be empty:").run(
                Command::on_topic("topics alter", &first.topic, connection).option("--config", "yeoul.backup.enable=false"),
            )),
        Fault::Damaged => about(say!("Broker {id} has damaged messages", id = id()))
            .because(say!("It cannot serve them until it has copied them from another replica."))
            .then(say!("This command shows the repair, and what it waits for:").run(findings)),
        Fault::DamagedEverywhere => about(say!("Broker {id} has damaged messages that no replica can repair", id = id()))
            .because(say!("Consumers stop at these messages."))
            .then(say!("This command shows their offsets, and how to give them up:").run(findings)),
        Fault::WasDamaged => about(say!("Broker {id} had damaged messages during the last day", id = id()))
            .then(say!("Check its disks and the kernel's log. This command looks for further damage:").run(Command::new("scrub", connection))),
        Fault::KeepsRecords => about(say!("Broker {id} has committed messages that their leader lacks", id = id()))
            .because(say!("It keeps them, and stays out of sync until a complete replica leads. After 10 minutes, it may truncate and save them."))
            .then(say!("Start the brokers in the column `Elr` of this command. If no other replica takes over, stop the broker of the leader:").run(
                Command::on_topic("topics describe", &first.topic, connection),
            )),
        Fault::SavedRecords => about(say!("Broker {id} has truncated committed messages", id = id()))
            .because(say!("The leader lacked them after an unclean election or a restored backup. The broker keeps a copy for 7 days."))
            .then(say!(
                "To read them, run `yeoul dump-log --print-data-log --files FILE` on that machine, for each `.saved` file in {path}.",
                path = name(first.path.as_deref().unwrap_or_default())
            )),
        Fault::DeadLettersFail => about(say!("Broker {id} cannot write the dead letters of a share group", id = id()))
            .because(say!("The group keeps these messages, and stops when it has used all its record locks."))
            .then(say!("The broker's log names the group and the cause. Repair the dead letter topic, or give up the letters: delete `errors.deadletterqueue.topic.name` of the group with `yeoul configs`.")),
        Fault::LostIndex => about(say!("Broker {id} has no memory for the index of a topic's keys", id = id()))
            .because(say!("The topic's lookups and puts fail while this broker leads one of its partitions. Producers continue."))
            .then(raise_index_limit),
        Fault::NearlyFullIndex => about(say!("The indexes of broker {id} use more than 80% of `yeoul.get.bytes.max`", id = id()))
            .because(say!("At the limit, the topic loses its index, and its lookups and puts fail."))
            .then(raise_index_limit)
            .then(say!("The id of a put counts as a key until `yeoul.put.id.retention.ms` has passed, and a waiting expiry as three keys.")),
        Fault::StuckExpiry => about(say!("Broker {id} cannot run the expiry of the value at offset {offset}", id = id(), offset = number(offset)))
            .because(say!("It must add to a key that has no integer, or whose sum would overflow. The broker tries again each minute."))
            .then(say!("Store a number in that key, or cancel the expiry with a put to its own key. `yeoul get TOPIC KEY --output json` shows its writes. This command shows its own key:").run(
                Command::on_topic("consume", &first.topic, connection)
                    .option("--partition", "0")
                    .option("--offset", offset)
                    .option("--max-messages", "1")
                    .option("--formatter-property", "print.key=true"),
            )),
        Fault::StuckIndex => about(say!("Broker {id} cannot update the index of a topic's keys", id = id()))
            .because(say!("The topic's lookups and puts fail while this broker leads one of its partitions. Producers continue."))
            .then(say!("Look up any key of the topic with `yeoul get`. Its error names the cause.")),
        Fault::Unknown => about(say!("Broker {id} has a fault that only a newer version can describe", id = id()))
            .then(say!("Run `yeoul status` with the address of an upgraded broker.")),
        Fault::SlowFollower => about(say!("Broker {id} is too slow to stay in sync", id = id()))
            .because(say!("It delayed messages with `acks=all`, so the leaders continue without it. It returns by itself when it keeps pace."))
            .then(check_machine),
        Fault::LeaderLackedRecords => about(say!("Broker {id} had lost committed messages", id = id()))
            .because(say!("A complete replica has replaced it as the leader during the last hour. No message is lost."))
            .then(say!("Find out whether the disk of broker {id} was restored from a backup, or has lost writes.", id = id())),
        Fault::LeaderUnreachable => about(say!("Followers could not reach broker {id}", id = id()))
            .because(say!("Another replica has replaced it as the leader during the last hour."))
            .then(say!("Check the network of broker {id}.", id = id())),
        Fault::LeaderUnfit => about(say!("Broker {id} gave up leading because of its disk", id = id()))
            .because(say!("Another replica has replaced it as the leader during the last hour."))
            .then(check_machine),
    }
}
