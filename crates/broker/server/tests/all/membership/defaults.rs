//! The defaults for replication follow the cluster, and chosen values stay.

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::{DescribeConfigsRequest, FindCoordinatorRequest};

use super::share_groups::set;
use super::*;
use crate::support::{batch, produce};

const BROKER: i8 = 4;
const FACTOR: &str = "default.replication.factor";
const MINIMUM: &str = "min.insync.replicas";

fn unset(machine: Machine) -> Machine {
    let properties = machine.properties.iter().filter(|(key, _)| *key != FACTOR).collect();
    Machine { properties, ..machine }.with("offsets.topic.num.partitions", "1")
}

fn controller_and_brokers(network: &SimulatedNetwork) -> [Machine; 4] {
    [(1, "controller"), (2, "broker"), (3, "broker"), (4, "broker")]
        .map(|(number, roles)| unset(Machine::new(network, number, roles, 1)))
}

/// Returns the replication factor and the minimum that a broker describes.
async fn described(machine: &Machine) -> Vec<String> {
    let resource_name = machine.number.to_string();
    let configuration_keys = Some(vec![FACTOR.into(), MINIMUM.into()]);
    let resources = vec![DescribeConfigsResource { resource_type: BROKER, resource_name, configuration_keys }];
    let mut response =
        machine.client().await.request(&DescribeConfigsRequest { resources, ..Default::default() }, 4).await;
    response.results.remove(0).configs.into_iter().filter_map(|config| config.value).collect()
}

async fn replicas(machine: &Machine, topic: &str) -> usize {
    let count = |metadata: &MetadataResponse| {
        let found = metadata.topics.iter().find(|it| it.name.as_deref() == Some(topic))?;
        Some(found.partitions.first()?.replica_nodes.len())
    };
    count(&machine.wait_for(|metadata| count(metadata).is_some()).await).expect("the topic exists")
}

async fn find_coordinator(machine: &Machine) {
    machine.client().await.request(&FindCoordinatorRequest { key: "g".into(), ..Default::default() }, 3).await;
}

#[test]
fn the_defaults_grow_with_the_registered_brokers_and_a_single_replica_stays_writable() {
    simulate(async |network| {
        let machines = controller_and_brokers(network);
        let mut servers = start_all(&machines[..2]).await;
        let first = &machines[1];
        assert_eq!(first.client().await.create_topic("early", 1).await, 0);
        servers.push(machines[2].start().await);
        assert_eq!(described(&machines[2]).await, ["2", "1"]);
        stop_all([machines[3].start().await]).await;
        assert_eq!(first.client().await.create_topic("late", 1).await, 0);
        assert_eq!(described(first).await, ["3", "2"]);
        assert_eq!([replicas(first, "early").await, replicas(first, "late").await], [1, 3]);
        first.client().await.ask(&produce("early", 0, batch("a", None)), 9).await.expect("one replica suffices");
        stop_all(servers).await;
    });
}

#[test]
fn an_internal_topic_waits_for_the_third_broker() {
    simulate(async |network| {
        let machines = controller_and_brokers(network);
        let mut servers = start_all(&machines[..3]).await;
        find_coordinator(&machines[1]).await;
        servers.push(machines[3].start().await);
        find_coordinator(&machines[3]).await;
        assert_eq!(replicas(&machines[1], "__consumer_offsets").await, 3);
        stop_all(servers).await;
    });
}

#[test]
fn the_values_in_the_file_of_one_controller_or_broker_stay() {
    for index in [0, 3] {
        simulate(async |network| {
            let mut machines = controller_and_brokers(network);
            machines[index].properties.set(FACTOR, "2");
            machines[index].properties.set(MINIMUM, "1");
            let servers = start_all(&machines).await;
            assert_eq!(machines[1].client().await.create_topic("t", 1).await, 0);
            assert_eq!(replicas(&machines[1], "t").await, 2);
            assert_eq!(described(&machines[1]).await, ["2", "1"]);
            stop_all(servers).await;
        });
    }
}

#[test]
fn a_minimum_that_an_operator_has_set_stays_when_the_third_broker_registers() {
    simulate(async |network| {
        let machines = controller_and_brokers(network);
        let mut servers = start_all(&machines[..3]).await;
        set(&machines[1], (BROKER, ""), MINIMUM, "1").await;
        servers.push(machines[3].start().await);
        assert_eq!(described(&machines[3]).await, ["3", "1"]);
        stop_all(servers).await;
    });
}
