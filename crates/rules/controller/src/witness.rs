//! The membership of witnesses.
//! `partition_change` has its rules for partitions,
//! and `docs/internals/decisions/replication.md#the-witness` the reasons.

use config::BrokerConfig;
use metadata::{ELIGIBLE_LEADER_REPLICAS, Image, Index, WITNESS_VERSION, ZONES_LEVEL};
use protocol::messages::{BrokerRegistrationRequest, FeatureLevelRecord, MetadataRecord};
use protocol::{ApiError, ErrorCode};

pub(crate) const ONLY_YEOUL: &str =
    "This cluster has a witness, which Apache Kafka does not support (yeoul.witness.version). Run Yeoul on this node.";

/// Whether a witness has sent this request: only a witness needs the feature.
pub(crate) fn is_witness(request: &BrokerRegistrationRequest) -> bool {
    request.features.iter().any(|feature| metadata::marks_witness(&feature.name, feature.min_supported_version))
}

/// Checks that a registration fits to the witnesses of the cluster.
/// The response has no message, so a rejected node calls this too.
///
/// # Errors
/// INVALID_REGISTRATION, or UNSUPPORTED_VERSION for Apache Kafka. The message has the remedy.
pub fn check_witness(image: &Image, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
    let id = request.broker_id;
    if image.cluster.has_witness() && request.features.iter().all(|feature| feature.name != WITNESS_VERSION) {
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, ONLY_YEOUL));
    }

    let unregister = |id| format!("run `yeoul cluster unregister --bootstrap-server BROKER --id {id}`");
    let is_broker = || image.cluster.broker(id).is_some() || image.topics.indexed(Index::Broker(id)).next().is_some();
    let obstacle = match (is_witness(request), image.cluster.is_witness(id)) {
        (false, true) => Some(format!(
            "Node {id} is the witness of this cluster. Start it with process.roles=witness. To make it a broker, first {}.",
            unregister(id)
        )),
        (true, false) if is_broker() => Some(format!(
            "Node {id} is a broker, and a witness would discard its records. Restore its process.roles. To make it a witness, move \
             its replicas to other brokers, stop it and {}.",
            unregister(id)
        )),
        (true, false) => obstacle_in_cluster(image, id),
        _ => None,
    };
    obstacle.map_or(Ok(()), |message| Err(ApiError::new(ErrorCode::InvalidRegistration, message)))
}

/// A witness with another list of voters would form a majority that the other nodes do not expect.
/// A rejected node calls this too.
///
/// # Errors
/// INVALID_REGISTRATION if the quorum is static, and its voters in `config` lack the witness.
pub fn check_voter(
    config: &BrokerConfig,
    request: &BrokerRegistrationRequest,
    kraft_version: i16,
) -> Result<(), ApiError> {
    let id = request.broker_id;
    if !is_witness(request) || kraft_version > 0 || config.node.voters.iter().any(|voter| voter.id == id) {
        return Ok(());
    }
    let message = format!(
        "Witness {id} is not in controller.quorum.voters of the other nodes, and that list must not change. Stop it, and make the \
         quorum dynamic first: see docs/how-to/operate/cluster.md#make-a-static-quorum-dynamic"
    );
    Err(ApiError::new(ErrorCode::InvalidRegistration, message))
}

fn obstacle_in_cluster(image: &Image, witness: i32) -> Option<String> {
    let level = level_for(image.cluster.witnesses().len() + 1);
    if let Some(other) = image.cluster.nodes_below(WITNESS_VERSION, level).find(|id| *id != witness) {
        return Some(format!(
            "Node {other} runs Apache Kafka or an older Yeoul, which cannot work with this witness. Start that node with this version \
             of Yeoul first."
        ));
    }
    (!image.features.elr_enabled()).then(|| {
        format!(
            "A witness needs eligible leader replicas. Run `yeoul features --bootstrap-server BROKER upgrade --feature \
             {ELIGIBLE_LEADER_REPLICAS}=1`."
        )
    })
}

/// A witness that is in sync or eligible has the second copy of some records.
pub(crate) fn check_unregistration(image: &Image, id: i32) -> Result<(), ApiError> {
    if !image.cluster.is_witness(id) {
        return Ok(());
    }
    let Some((topic, number, _)) = image.topics.indexed(Index::Broker(id)).next() else { return Ok(()) };

    let message = format!(
        "Node {id} is the witness, and has records that a broker lacks, such as those of {}-{number}. Start all brokers, and wait \
         until they are in sync.",
        topic.name
    );
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

fn level_for(witnesses: usize) -> i16 {
    match witnesses {
        0 => 0,
        1 => 1,
        _ => ZONES_LEVEL,
    }
}

/// The feature is enabled while a witness is registered.
/// It keeps out the nodes that would take a witness for a broker.
pub(crate) fn feature_record(witnesses: usize) -> MetadataRecord {
    FeatureLevelRecord { name: WITNESS_VERSION.to_owned(), feature_level: level_for(witnesses) }.into()
}
