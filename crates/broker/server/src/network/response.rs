//! Responses: bytes in memory and slices of files.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::Part;

use super::FileSlice;

/// A part of a response.
#[derive(Clone, Debug)]
pub enum ResponsePart {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes in a file.
    File(FileSlice),
}

impl ResponsePart {
    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        match self {
            ResponsePart::Bytes(bytes) => bytes.len(),
            ResponsePart::File(slice) => slice.len(),
        }
    }

    /// Whether the part is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A complete frame including its length, ready to be sent.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// The parts in order.
    pub parts: Vec<ResponsePart>,
    /// The bytes of the parts that are in memory only for this response. Large batches are shared with their log.
    pub own_bytes: usize,
    /// Details for metrics and logs.
    pub notes: Notes,
}

/// Details of a request and its response, for metrics and logs.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    /// The topic of the request, or the first of several topics.
    pub subject: Option<Arc<str>>,
    /// The time that the request waited on purpose: for new records, or for other group members.
    pub awaited: Duration,
    /// The time that a produce request waited for the followers, after the flush of the leader.
    pub followers: Duration,
    /// The time for which the request was behind such a request of its connection.
    pub behind: Duration,
    /// Whether the request waited for the active controller on another node.
    pub is_forwarded: bool,
    /// The throttle time of a quota.
    pub throttled: Duration,
    /// The error codes in the response, except 0.
    pub errors: Vec<i16>,
    /// The number of error codes in the response that are 0.
    pub successes: u32,
    /// Whether the broker closes the connection after this response.
    pub ends_connection: bool,
}

impl Response {
    /// Creates a response. Each external part refers to a file slice by its index.
    pub fn new(parts: Vec<Part>, files: &[FileSlice]) -> Response {
        let resolve = |part| match part {
            Part::Bytes(bytes) => Some(ResponsePart::Bytes(bytes)),
            Part::External { id, .. } => files.get(id as usize).cloned().map(ResponsePart::File),
        };
        Response { parts: parts.into_iter().filter_map(resolve).collect(), ..Response::default() }
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        self.parts.iter().map(ResponsePart::len).sum()
    }

    /// Returns the frame in one buffer, including its length.
    /// Omits slices of files, which only responses to Fetch contain.
    pub(crate) fn joined(&self) -> Bytes {
        if let [ResponsePart::Bytes(bytes)] = &self.parts[..] {
            return bytes.clone();
        }
        let in_memory = self.parts.iter().filter_map(|part| match part {
            ResponsePart::Bytes(bytes) => Some(&bytes[..]),
            ResponsePart::File(_) => None,
        });
        in_memory.collect::<Vec<_>>().concat().into()
    }

    /// Like [`joined`](Response::joined), but only the header and the body.
    pub(crate) fn without_length(&self) -> Bytes {
        let frame = self.joined();
        frame.slice(size_of::<i32>().min(frame.len())..)
    }

    /// Returns the header and the body, with the slices of files.
    pub(crate) async fn load(mut self) -> io::Result<Bytes> {
        for part in &mut self.parts {
            if let ResponsePart::File(slice) = part {
                *part = ResponsePart::Bytes(slice.load().await?);
            }
        }
        Ok(self.without_length())
    }

    /// Returns the size of the parts that are in memory, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let in_memory = self.parts.iter().filter(|part| matches!(part, ResponsePart::Bytes(_)));
        in_memory.map(ResponsePart::len).sum()
    }

    /// Whether the response is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
