//! Reads the body of a request within limits.

use std::error::Error;
use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::try_unfold;
use futures::{Stream, StreamExt, TryStreamExt};
use http_body_util::BodyExt;
use hyper::body::Body;
use tokio::time::{Instant, timeout_at};

/// Reads a whole body into one buffer.
///
/// # Errors
/// Those of [`limited_chunks`].
pub fn read_body<B>(body: B, bytes_max: usize, timeout: Duration) -> impl Future<Output = io::Result<Bytes>> + Send
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Error + Send + Sync + 'static,
{
    join_chunks(limited_chunks(body, bytes_max, timeout))
}

/// Returns the chunks of a body. The timeout starts with this call, and applies to the whole body.
///
/// The stream ends with an error of the kind `FileTooLarge` if the body exceeds `bytes_max`, `TimedOut` if it is too
/// slow, and `Other` if its connection fails.
pub fn limited_chunks<B>(
    body: B,
    bytes_max: usize,
    timeout: Duration,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Error + Send + Sync + 'static,
{
    let deadline = Instant::now() + timeout;
    try_unfold((body.into_data_stream(), bytes_max), move |(mut chunks, room_bytes)| async move {
        let Some(chunk) = timeout_at(deadline, chunks.next()).await? else { return Ok(None) };
        let chunk: Bytes = chunk.map_err(io::Error::other)?;
        let room_bytes = room_bytes.checked_sub(chunk.len()).ok_or(io::ErrorKind::FileTooLarge)?;
        Ok::<_, io::Error>(Some((chunk, (chunks, room_bytes))))
    })
}

/// Copies all chunks into one buffer. The caller must limit the stream.
///
/// The collectors of HTTP libraries keep the chunks until the end. But even a chunk of a single byte can keep a whole
/// buffer of its connection.
///
/// # Errors
/// The first error of the stream.
pub async fn join_chunks<E>(chunks: impl Stream<Item = Result<Bytes, E>>) -> Result<Bytes, E> {
    let mut chunks = pin!(chunks);
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.try_next().await? {
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;

    use super::*;

    #[tokio::test]
    async fn a_body_can_reach_its_limit_but_not_exceed_it() {
        let read = |bytes_max| read_body(Full::new(Bytes::from_static(b"abc")), bytes_max, Duration::from_secs(60));
        assert_eq!(read(3).await.unwrap(), Bytes::from_static(b"abc"));
        assert_eq!(read(2).await.unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }

    #[tokio::test]
    async fn joined_chunks_keep_no_buffer_of_their_connection() {
        let buffer = Bytes::from(vec![7; 8192]);
        let chunks = (0..3).map(|at| {
            assert!(buffer.is_unique(), "an earlier chunk is alive");
            Ok::<_, ()>(buffer.slice(at..=at))
        });
        assert_eq!(join_chunks(futures::stream::iter(chunks)).await, Ok(Bytes::from(vec![7; 3])));
    }
}
