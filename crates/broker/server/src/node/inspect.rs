//! Inspect: the request with which a broker's console or a repair reaches another broker, and a ping reaches the
//! controller. It is not part of Kafka's protocol.
//!
//! ApiVersions lists it only for the client id [`BROKER_CLIENT_ID`], and a broker sends only listed requests. Clients
//! therefore never see it, and Apache Kafka never receives it. `api::inspect` has the checks of the receiver.

use bytes::Bytes;
use protocol::{ApiKey, DecodeError, EncodeError, Message, Reader, Request, Struct, Uuid, Writer};

/// Far above the keys of Apache Kafka and of its distributions.
pub(crate) const INSPECT: ApiKey = ApiKey(29_095);
/// The client id of the connections for Inspect.
pub(crate) const BROKER_CLIENT_ID: &str = "yeoul-inspection";

/// The meaning of the payloads. A changed format needs a new number, because brokers of two versions can meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// An Envelope with a viewer's request, and the frame of the response without its length.
    Request = 0,
    /// The version of the notes that the sender has, and newer notes as JSON (`changes`).
    Changes = 1,
    /// Nothing, and a [`diagnostics::Reading`].
    Reading = 2,
    /// A list of [`diagnostics::Position`], and a list of [`diagnostics::Lookup`].
    Lookups = 3,
    /// A list of [`diagnostics::Position`], and a list of optional [`diagnostics::HotKey`].
    HotKeys = 4,
    /// An offset of a partition, and the records there for the repair of a replica (`partitions::scrub::peer_reads`).
    Repair = 5,
    /// An offset of `_schemas`, and the committed batches there (`schemas::feed`).
    SchemaFeed = 6,
    /// An Envelope with a [`registry::Request`] for the leader of `_schemas`, and its [`registry::Response`].
    /// Both are JSON.
    SchemaWrite = 7,
    /// The ids of the brokers that the sender misses, and of those that it must probe (`membership::pings`).
    /// Only for controllers.
    Ping = 8,
    /// An offset of a partition, and a producer snapshot for a replica that starts there
    /// (`partitions::scrub::peer_reads`).
    BaseSnapshot = 9,
    /// A `RoundQuestion` with keys of a topic, and a `RoundReply` with their records (`lookups::rounds`).
    Values = 10,
    /// The id of a voter, and the end offset of its metadata log (`membership::quorum_read`). Only for controllers.
    MetadataEnd = 11,
    /// A `TierRoundQuestion` with a step of the round for a restore point, and a `TierRoundReply` (`points`).
    Point = 12,
    /// A `ForwardedPut` for the leader of its topic, and a `PutValuesResponse` (`lookups::puts`).
    Put = 13,
    /// A partition, and the end offset of its leader (`partitions::scrub::peer_reads`).
    LogEnd = 14,
    /// Partitions of `__consumer_offsets`, and a `TierGroups` with the offsets of tables there
    /// (`coordinators::groups::tables`).
    TableOffsets = 15,
}

impl Kind {
    pub(crate) fn from_code(code: i8) -> Option<Kind> {
        use Kind::{BaseSnapshot, Changes, HotKeys, Lookups, Ping, Reading, Repair, SchemaFeed, SchemaWrite};
        let all = [
            Kind::Request,
            Changes,
            Reading,
            Lookups,
            HotKeys,
            Repair,
            SchemaFeed,
            SchemaWrite,
            Ping,
            BaseSnapshot,
            Kind::Values,
            Kind::MetadataEnd,
            Kind::Point,
            Kind::Put,
            Kind::LogEnd,
            Kind::TableOffsets,
        ];
        all.into_iter().find(|kind| *kind as i8 == code)
    }
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct InspectRequest {
    pub(crate) broker_id: i32,
    /// The incarnation id in the sender's registration.
    /// Only readers of the metadata log know it, so it proves that the sender is a node.
    pub(crate) incarnation_id: Uuid,
    pub(crate) kind: i8,
    pub(crate) payload: Bytes,
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct InspectResponse {
    pub(crate) error_code: i16,
    pub(crate) payload: Bytes,
}

/// The payloads can contain messages, so `Debug` shows only the name.
macro_rules! message {
    ($name:ident) => {
        impl Message for $name {
            const NAME: &'static str = stringify!($name);
            const MIN_VERSION: i16 = 0;
            const MAX_VERSION: i16 = 0;
            const FLEXIBLE_FROM: Option<i16> = None;
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str(Self::NAME)
            }
        }
    };
}

message!(InspectRequest);
message!(InspectResponse);

impl Request for InspectRequest {
    const API_KEY: ApiKey = INSPECT;
    type Response = InspectResponse;
}

impl Struct for InspectRequest {
    fn read(reader: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        let broker_id = reader.i32()?;
        let incarnation_id = reader.uuid()?;
        let kind = reader.i8()?;
        Ok(InspectRequest { broker_id, incarnation_id, kind, payload: reader.bytes(false)? })
    }

    fn write(&self, writer: &mut Writer, _: i16) -> Result<(), EncodeError> {
        writer.i32(self.broker_id);
        writer.uuid(self.incarnation_id);
        writer.i8(self.kind);
        writer.bytes(false, &self.payload)
    }
}

impl Struct for InspectResponse {
    fn visit_errors(&self, visit: &mut impl FnMut(i16)) {
        visit(self.error_code);
    }

    fn read(reader: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(InspectResponse { error_code: reader.i16()?, payload: reader.bytes(false)? })
    }

    fn write(&self, writer: &mut Writer, _: i16) -> Result<(), EncodeError> {
        writer.i16(self.error_code);
        writer.bytes(false, &self.payload)
    }
}
