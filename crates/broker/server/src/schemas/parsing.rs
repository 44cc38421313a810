//! Shares the parser among the clients. A hostile schema occupies a child process for seconds.

use std::sync::Arc;

use protocol::Principal;
use registry::{ParsedSchema, Parser, ParserError, Role, Source, async_trait};
use tokio::sync::Semaphore;

use crate::network::Peer;

/// Clients share this many queues, so that their number does not affect the memory.
const QUEUES: usize = 32;
/// Fewer than the child processes of the parser.
const CALLS_PER_QUEUE: usize = 2;

pub(super) struct Parsers {
    pub(super) parser: Arc<dyn Parser>,
    queues: [Semaphore; QUEUES],
}

impl Parsers {
    pub(super) fn new(parser: Option<Arc<dyn Parser>>) -> Parsers {
        let parser = parser.unwrap_or_else(|| Arc::new(NoParser));
        Parsers { parser, queues: std::array::from_fn(|_| Semaphore::new(CALLS_PER_QUEUE)) }
    }

    pub(super) fn queue_of(&self, client: &Peer) -> &Semaphore {
        let principal = &client.identity.principal;
        let name =
            if *principal == Principal::anonymous() { client.address.ip().to_string() } else { principal.to_string() };
        &self.queues[crc32c::crc32c(name.as_bytes()) as usize % QUEUES]
    }
}

/// Gives each request that needs a parser the status 500.
pub(super) struct NoParser;

fn missing<T>() -> Result<T, ParserError> {
    Err(ParserError::Unavailable("this program has no parser for schemas".to_owned()))
}

#[async_trait]
impl Parser for NoParser {
    async fn parse(&self, _: &Source, _: bool) -> Result<ParsedSchema, ParserError> {
        missing()
    }

    async fn incompatibilities(&self, _: &Source, _: &Source, _: Role) -> Result<Vec<String>, ParserError> {
        missing()
    }

    async fn serialized(&self, _: &Source) -> Result<String, ParserError> {
        missing()
    }
}
