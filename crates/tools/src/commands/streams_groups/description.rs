//! Formats the processors of a topology for `--describe --topology`, like `Topology::describe` of Kafka Streams. Pure.

use std::collections::BTreeSet;

use protocol::messages::streams_group_describe_response::{
    DescribedGroup, TopologyDescription, TopologyDescriptionNode,
};
use text::escaped;

/// The values of `topology_description_status`.
const NOT_STORED: i8 = 1;
const FETCH_FAILED: i8 = 2;
/// The values of `node_type`. The remaining type is a processor.
const SOURCE: i8 = 1;
const SINK: i8 = 3;

/// Returns the description of a group's topology.
///
/// # Errors
/// Kafka's message if the response has no description.
pub fn text(group: &DescribedGroup) -> Result<String, String> {
    let id = escaped(&group.group_id);
    if let Some(description) = &group.topology_description {
        return Ok(topology(description));
    }

    Err(match group.topology_description_status {
        NOT_STORED => format!("No topology description is stored for streams group '{id}'."),
        FETCH_FAILED => format!(
            "The broker failed to fetch the topology description for streams group '{id}'. See the broker logs for details."
        ),
        _ => format!("No topology description is available for streams group '{id}' (status: NOT_REQUESTED)."),
    })
}

fn topology(description: &TopologyDescription) -> String {
    let tasks = description.subtopologies.iter().map(|it| section(&it.subtopology_id, &it.nodes));
    let stores = description.global_stores.iter().zip(description.subtopologies.len()..).map(|(store, id)| {
        let title = format!("{id} for global store (will not generate tasks)");
        section(&title, &[store.source.clone(), store.processor.clone()])
    });
    ["Topologies:\n".to_owned()].into_iter().chain(tasks).chain(stores).collect()
}

fn section(title: &str, nodes: &[TopologyDescriptionNode]) -> String {
    let lines: Vec<String> = nodes.iter().map(|it| format!("    {}\n", node(it, nodes))).collect();
    format!("   Sub-topology: {}\n{}\n", escaped(title), lines.concat())
}

fn node(node: &TopologyDescriptionNode, all: &[TopologyDescriptionNode]) -> String {
    let edge =
        |arrow: &str, names: String| format!("\n      {arrow} {}", if names.is_empty() { "none" } else { &names });
    let name = &node.name;
    let shown = escaped(name);
    let next = edge("-->", sorted(&node.successors));
    let previous = edge("<--", sorted(all.iter().filter(|it| it.successors.contains(name)).map(|it| &it.name)));
    match node.node_type {
        SOURCE => format!("Source: {shown} (topics: [{}]){next}", sorted(&node.source_topics)),
        SINK => format!("Sink: {shown} (topic: {}){previous}", escaped(node.sink_topic.as_deref().unwrap_or("null"))),
        _ => format!("Processor: {shown} (stores: [{}]){next}{previous}", sorted(&node.stores)),
    }
}

fn sorted<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    names.into_iter().map(|name| escaped(name)).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use protocol::messages::streams_group_describe_response::TopologyDescriptionSubtopology;

    use super::*;

    #[test]
    fn each_node_names_its_successors_and_its_predecessors() {
        let node = |name: &str, node_type, successors: &[&str]| TopologyDescriptionNode {
            name: name.to_owned(),
            node_type,
            source_topics: vec!["b".to_owned(), "a".to_owned()],
            successors: successors.iter().map(|name| (*name).to_owned()).collect(),
            ..TopologyDescriptionNode::default()
        };
        let nodes = vec![node("in", SOURCE, &["out", "count"]), node("count", 2, &[]), node("out", SINK, &[])];
        let subtopologies = vec![TopologyDescriptionSubtopology { subtopology_id: "0".to_owned(), nodes }];
        assert_eq!(
            topology(&TopologyDescription { subtopologies, global_stores: Vec::new() }),
            "Topologies:\n   Sub-topology: 0\n    Source: in (topics: [a, b])\n      --> count, out\n    \
             Processor: count (stores: [])\n      --> none\n      <-- in\n    Sink: out (topic: null)\n      <-- in\n\n"
        );
    }
}
