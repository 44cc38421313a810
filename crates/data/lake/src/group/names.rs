//! Names the group after the place of the tables, and a member after its machine and port.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use hyper::Uri;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// These variables select the server behind the URL of a bucket.
const SERVER_VARIABLES: [&str; 4] =
    ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ENDPOINT"];

/// Returns the group of the processes that write the same tables. `place` has the directory, or URLs and names.
pub fn group(prefix: &str, mut place: Vec<String>) -> String {
    if place.iter().any(|part| part.contains("://")) {
        place.extend(SERVER_VARIABLES.iter().filter_map(|name| std::env::var(name).ok()));
    }
    format!("{prefix}-{}", hash(&Vec::from_iter(place.iter().map(|part| qualified(part))).join("\n")))
}

/// A path or a loopback address means other tables on another machine, and a path also in another container.
fn qualified(part: &str) -> String {
    let is_loopback = |url: Uri| url.host().is_some_and(|host| config::is_loopback(host.trim_matches(['[', ']'])));
    match std::fs::metadata(part) {
        Ok(folder) if part.starts_with('/') => format!("{part} {} {} {}", machine(), folder.dev(), folder.ino()),
        _ if part.parse().is_ok_and(is_loopback) => format!("{part} {} {}", machine(), host_name()),
        _ => part.to_owned(),
    }
}

pub fn client_id(listen: SocketAddr) -> String {
    format!("{}{listen}", client_prefix())
}

/// Whether a member was a process of this host whose port is now closed, or belongs to this process.
pub async fn is_predecessor(client_id: &str, listen: SocketAddr) -> bool {
    let Some(Ok(address)) = client_id.strip_prefix(&client_prefix()).map(str::parse::<SocketAddr>) else {
        return false;
    };
    let is_closed = |tried: io::Result<_>| tried.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
    address == listen || timeout(Duration::from_millis(100), TcpStream::connect(address)).await.is_ok_and(is_closed)
}

fn client_prefix() -> String {
    format!("yeoul-lake-{}-", hash(&(machine() + &host_name())))
}

/// Cloned machines can have the same host name.
fn machine() -> String {
    host::os::read_proc("sys/kernel/random/boot_id").unwrap_or_else(host_name)
}

pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn hash(text: &str) -> u32 {
    client::murmur2(text.as_bytes()).cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_directory_at_the_same_path_has_another_group() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("lake");
        let name = || {
            std::fs::create_dir_all(&path).unwrap();
            group("lake", vec![path.display().to_string()])
        };
        let first = name();
        assert_eq!(name(), first);
        std::fs::rename(&path, home.path().join("other")).unwrap();
        assert_ne!(name(), first);
    }

    #[test]
    fn only_a_local_place_depends_on_the_machine() {
        let is_local = |part| qualified(part).contains(&machine());
        assert!(["/", "http://localhost:9000", "http://[::1]:8181/api"].into_iter().all(is_local));
        assert_eq!(qualified("s3://bucket/lake"), "s3://bucket/lake");
    }
}
