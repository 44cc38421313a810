//! Report: the request with which Yeoul's commands get findings for which Kafka's protocol has no request.
//!
//! ApiVersions lists it only for the client id [`REPORT_CLIENT_ID`], and a connection sends only listed requests. Other
//! clients therefore never see it, and Apache Kafka never receives it. The broker restricts each report to the
//! permissions of the caller.

use bytes::Bytes;
use protocol::{ApiKey, DecodeError, EncodeError, Message, Reader, Request, Struct, Writer};

use crate::error::check;
use crate::{ClientError, Connection};

/// The client id of the connections for Report and for the requests about erasures.
pub const REPORT_CLIENT_ID: &str = "yeoul-report";

/// The meaning of the query and of the report. An incompatible format needs a new number, because two versions of Yeoul
/// can meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportKind {
    /// `LagQuery` and `LagReport` of the crate `diagnostics`, as JSON.
    /// Each broker reports the groups of the whole cluster.
    Lag = 0,
    /// The query is a group id, or empty for all of the coordinator's groups with a collision or a reservation. The
    /// report is a list of `diagnostics::NameReport`, in the encoding of that crate.
    GroupNames = 1,
    /// The query is empty. The report is the JSON of the broker's HTTP path `/cache`.
    /// It needs `Describe` on the cluster.
    Cache = 2,
    /// The query is a JSON list of the words that connect a command to the cluster. The report is a `StatusReport` of
    /// the crate `diagnostics`, as JSON. Its sample starts after the request.
    Status = 3,
    /// `ScrubQuery` and `ScrubReport` of the crate `diagnostics`, as JSON.
    /// Each broker checks and reports only its own replicas.
    Scrub = 4,
    /// The query is empty. The report is this broker's `AccessReport` of the crate `diagnostics`, as JSON.
    /// It needs `Describe` on the cluster.
    Access = 5,
}

impl ReportKind {
    /// Returns `None` for a kind of a later version.
    pub fn from_code(code: i8) -> Option<ReportKind> {
        use ReportKind::*;
        [Lag, GroupNames, Cache, Status, Scrub, Access].into_iter().find(|kind| *kind as i8 == code)
    }
}

/// Asks a broker for a report.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReportRequest {
    /// The number of a [`ReportKind`].
    pub kind: i8,
    /// The query, in the format of the kind.
    pub query: Bytes,
}

/// The answer to a [`ReportRequest`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReportResponse {
    /// An error code of Kafka's protocol, or 0.
    pub error_code: i16,
    /// The report, in the format of the kind. Empty after an error.
    pub report: Bytes,
}

impl Connection {
    /// Returns a report of this connection's broker, or `None` if that broker is not Yeoul.
    /// Opens a second connection for it.
    ///
    /// # Errors
    /// Those of [`Connection::open`] and [`Connection::call`], or [`ClientError::Refused`] with the error code of the
    /// response.
    pub async fn report(&self, kind: ReportKind, query: Bytes) -> Result<Option<Bytes>, ClientError> {
        let connection = self.open_as(REPORT_CLIENT_ID).await?;
        if connection.version::<ReportRequest>(0).is_err() {
            return Ok(None);
        }

        let response = connection.call(&ReportRequest { kind: kind as i8, query }).await?;
        check(response.error_code, None)?;
        Ok(Some(response.report))
    }
}

impl Message for ReportRequest {
    const NAME: &'static str = "ReportRequest";
    const MIN_VERSION: i16 = 0;
    const MAX_VERSION: i16 = 0;
    const FLEXIBLE_FROM: Option<i16> = None;
}

impl Message for ReportResponse {
    const NAME: &'static str = "ReportResponse";
    const MIN_VERSION: i16 = 0;
    const MAX_VERSION: i16 = 0;
    const FLEXIBLE_FROM: Option<i16> = None;
}

impl Request for ReportRequest {
    /// Far above the keys of Apache Kafka and of its distributions.
    const API_KEY: ApiKey = ApiKey(29_096);
    type Response = ReportResponse;
}

impl Struct for ReportRequest {
    fn read(reader: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(ReportRequest { kind: reader.i8()?, query: reader.bytes(false)? })
    }

    fn write(&self, writer: &mut Writer, _: i16) -> Result<(), EncodeError> {
        writer.i8(self.kind);
        writer.bytes(false, &self.query)
    }
}

impl Struct for ReportResponse {
    fn read(reader: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(ReportResponse { error_code: reader.i16()?, report: reader.bytes(false)? })
    }

    fn write(&self, writer: &mut Writer, _: i16) -> Result<(), EncodeError> {
        writer.i16(self.error_code);
        writer.bytes(false, &self.report)
    }
}
