//! Messages to systemd, to another receiver that `NOTIFY_SOCKET` names, or to the command that has started a broker
//! with `--daemon`.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use sd_notify::NotifyState;

/// Sends the states in one message. Does nothing without a receiver.
///
/// A leading `@` names an abstract socket, which the crate `sd_notify` mistakes for a path.
pub fn notify(states: &[NotifyState]) -> io::Result<()> {
    if super::background::report() {
        return Ok(());
    }

    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(()) };
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => host::os::abstract_socket(name)?,
        None => SocketAddr::from_pathname(&socket)?,
    };
    let message: String = states.iter().map(|state| state.to_string() + "\n").collect();
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}
