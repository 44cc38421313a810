//! Answers the registry's questions in child processes.
//!
//! A question first gets a moment in a shared child. If that fails, it waits for a new child. So slow schemas wait for
//! each other while ordinary schemas pass them, and no question is blamed for the work of another.

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use columns::outline::Outline;
use formats::{Origin, remote};
use host::threads::Mutex;
use registry::{ParsedSchema, Parser, ParserError, Role, Source};
use serde::de::DeserializeOwned;
use server::security::Turns;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use crate::child::{Child, Question, large_share, parser_share};
use crate::{PATIENCE, in_turn};

static IDLE: LazyLock<Arc<Mutex<Idle>>> = LazyLock::new(Arc::default);
static SHARED_CHILDREN: Semaphore = Semaphore::const_new(2);
pub(crate) static OWN_CHILDREN: Semaphore = Semaphore::const_new(1);
/// Each holder has one outline in the queues for the children, so its topics cannot displace a registration.
static OUTLINES: LazyLock<Turns> = LazyLock::new(|| Turns::new(16, 1));
const SHARED_DURATION_MAX: Duration = Duration::from_millis(300);
/// Only CPU time makes a schema invalid, because the load of the machine must not change the verdict.
const CPU_SECONDS_MAX: u64 = 5;
const IDLE_DURATION_MAX: Duration = Duration::from_secs(10);

/// The registry's parser. The program must implement [`SCHEMA_CHILD`](crate::SCHEMA_CHILD).
pub struct Parsers(Arc<Mutex<Idle>>);

#[derive(Default)]
struct Idle {
    children: Vec<Child>,
    /// The task that ends the children.
    timer: Option<AbortHandle>,
}

impl Parsers {
    /// Returns a parser. It starts no process before its first question.
    pub fn shared() -> Arc<dyn Parser> {
        Arc::new(Parsers(Arc::clone(&IDLE)))
    }

    async fn ask<T: DeserializeOwned + Send + 'static>(&self, question: Question) -> Result<T, ParserError> {
        let idle = Arc::clone(&self.0);
        match in_turn(&SHARED_CHILDREN, move || (ask_shared(&idle, &question), question)).await.ok_or_else(busy)? {
            (Ok(answer), _) => answer.map_err(ParserError::Invalid),
            (Err(_), question) => in_turn(&OWN_CHILDREN, move || ask_own(&question)).await.ok_or_else(busy)?,
        }
    }
}

/// Returns the bytes of a key or a value that follow its schema id.
/// [`ParserError::Invalid`] says why the text does not fit.
pub async fn encode(source: Source, text: String) -> Result<Vec<u8>, ParserError> {
    in_turn(&OWN_CHILDREN, move || ask_own(&Question::Encode(source, text))).await.ok_or_else(busy)?
}

/// Returns the result of [`formats::topic::outline`].
pub async fn outline(holder: &str, origin: Origin, source: Source) -> Result<Option<Outline>, remote::Error> {
    let turn = OUTLINES.take(holder).await;
    let answer = tokio::spawn(async move {
        // The child continues after the caller's timeout.
        let _turn = turn;
        Parsers(Arc::clone(&IDLE)).ask::<Option<Outline>>(Question::Describe(origin, source)).await
    });

    match answer.await.unwrap_or_else(|_| Err(busy())) {
        Ok(outline) => Ok(outline),
        Err(ParserError::Invalid(_)) => Ok(None),
        Err(ParserError::Unavailable(why)) => Err(remote::Error::Unavailable(why)),
    }
}

fn ask_shared<T: DeserializeOwned>(idle: &Arc<Mutex<Idle>>, question: &Question) -> io::Result<Result<T, String>> {
    let child = idle.lock().children.pop();
    let child = match child {
        Some(child) => child,
        None => Child::start(parser_share(host::memory_bytes()), CPU_SECONDS_MAX)?,
    };
    let (answer, _) = child.ask(question, &[], SHARED_DURATION_MAX)?;

    let timer = tokio::spawn(end_when_idle(Arc::clone(idle))).abort_handle();
    let mut idle = idle.lock();
    idle.children.push(child);
    if let Some(former) = idle.timer.replace(timer) {
        former.abort();
    }
    Ok(answer)
}

async fn end_when_idle(idle: Arc<Mutex<Idle>>) {
    tokio::time::sleep(IDLE_DURATION_MAX).await;
    idle.lock().children.clear();
}

fn ask_own<T: DeserializeOwned>(question: &Question) -> Result<T, ParserError> {
    let bytes = large_share(host::memory_bytes());
    let child = Child::start(bytes, CPU_SECONDS_MAX).map_err(|error| ParserError::Unavailable(not_started(&error)))?;
    match child.ask(question, &[], PATIENCE) {
        Ok((answer, _)) => answer.map_err(ParserError::Invalid),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(busy()),
        Err(_) => Err(ParserError::Invalid(format!(
            "the parser crashed on this schema, or exceeded {CPU_SECONDS_MAX} s of CPU time or {} MiB of memory. \
             Make the schema smaller, or nest it less deeply",
            bytes >> 20
        ))),
    }
}

pub(crate) fn not_started(error: &io::Error) -> String {
    format!(
        "the broker cannot start its process for schemas ({error}). Check its limit on processes, and that /proc is mounted"
    )
}

fn busy() -> ParserError {
    ParserError::Unavailable("the parser is busy. Try again in a few seconds".to_owned())
}

#[registry::async_trait]
impl Parser for Parsers {
    async fn parse(&self, source: &Source, normalize: bool) -> Result<ParsedSchema, ParserError> {
        self.ask(Question::Parse { source: source.clone(), normalize }).await
    }

    async fn incompatibilities(&self, reader: &Source, writer: &Source, new: Role) -> Result<Vec<String>, ParserError> {
        self.ask(Question::Compare { reader: reader.clone(), writer: writer.clone(), new }).await
    }

    async fn serialized(&self, source: &Source) -> Result<String, ParserError> {
        self.ask(Question::Serialize(source.clone())).await
    }
}
