//! Parses `bootstrap.servers`.

use config::parse_host_port;
use net::Sockets;

use crate::error::ClientError;

/// Parses `host:port,host:port`. At least one host name must resolve to an address.
///
/// # Errors
/// If the list is empty, an entry is invalid, or no name resolves. The client does not retry these errors, because they
/// are configuration errors.
pub(crate) async fn servers(list: &str, sockets: &dyn Sockets) -> Result<Vec<String>, ClientError> {
    let servers = bootstrap_addresses(list).collect::<Result<Vec<_>, _>>()?;
    for server in &servers {
        match sockets.resolve(server).await {
            Ok(addresses) if !addresses.is_empty() => return Ok(servers),
            Ok(_) => {}
            Err(error) => tracing::warn!("cannot resolve `{server}`: {error}"),
        }
    }
    Err(ClientError::NoServer(list.to_owned()))
}

/// Returns `host:port` or an error for each entry of `bootstrap.servers`. Resolves no names, so it needs no runtime.
pub fn bootstrap_addresses(list: &str) -> impl Iterator<Item = Result<String, ClientError>> {
    list.split(',').map(str::trim).filter(|server| !server.is_empty()).map(checked)
}

/// Checks that an entry has the form `host:port`. Ignores a protocol before it, as in a listener; Kafka's client does
/// the same.
fn checked(server: &str) -> Result<String, ClientError> {
    let address = server.split_once("://").map_or(server, |(_, address)| address);
    match parse_host_port(address) {
        Some((host, port)) if !host.is_empty() && port > 0 => Ok(address.to_owned()),
        _ => Err(ClientError::BadAddress(server.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use net::TcpSockets;

    use super::*;

    fn parse(list: &str) -> Result<Vec<String>, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(servers(list, &TcpSockets)).map_err(|error| error.to_string())
    }

    #[test]
    fn an_invalid_server_list_is_an_error() {
        assert_eq!(parse("127.0.0.1:1, [::1]:2,").unwrap(), ["127.0.0.1:1", "[::1]:2"]);
        assert_eq!(parse("PLAINTEXT://127.0.0.1:1").unwrap(), ["127.0.0.1:1"]);
        for nothing in ["", " , "] {
            assert!(parse(nothing).unwrap_err().starts_with("No resolvable bootstrap urls given"), "{nothing}");
        }
        for bad in ["a", "a:", "a:b", ":9092", "a:0", "a:65536", "a:1:2", "PLAINTEXT://a"] {
            assert_eq!(parse(bad), Err(format!("`{bad}` is not of the form host:port")));
        }
    }
}
