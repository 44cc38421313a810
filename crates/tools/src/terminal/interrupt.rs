//! The signals that stop a tool.

use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

use crate::terminal::failure::Failure;

/// The shell adds this to the number of the signal that ended a program.
const SIGNALLED: u8 = 128;
const SIGINT: u8 = 2;
const SIGTERM: u8 = 15;

/// Receives SIGINT and SIGTERM. While it exists, they do not end the process.
#[derive(Debug)]
pub struct Interrupt {
    int: Signal,
    term: Signal,
}

impl Interrupt {
    /// Starts to listen.
    pub fn listen() -> Result<Interrupt, Failure> {
        Ok(Interrupt { int: signal(SignalKind::interrupt())?, term: signal(SignalKind::terminate())? })
    }

    /// Waits for a signal and returns the exit code of a program that this signal ended.
    pub async fn exit_code(&mut self) -> u8 {
        tokio::select! {
            _ = self.int.recv() => SIGNALLED + SIGINT,
            _ = self.term.recv() => SIGNALLED + SIGTERM,
        }
    }
}

/// Ends the program at the second signal, or `grace` after the first one.
/// An operation that never returns could block a clean exit.
pub(crate) fn exit_on_second_signal(grace: Duration) -> Result<(), Failure> {
    let mut first = Interrupt::listen()?;
    let mut second = Interrupt::listen()?;
    tokio::spawn(async move {
        let code = first.exit_code().await;
        // The second listener also receives the first signal.
        second.exit_code().await;
        tokio::select! {
            _ = second.exit_code() => {}
            () = sleep(grace) => {}
        }
        std::process::exit(i32::from(code));
    });
    Ok(())
}
