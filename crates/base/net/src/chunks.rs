//! Bytes that arrive in chunks, such as the body of an HTTP request.

use std::pin::pin;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};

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
    use super::*;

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
