//! Signals that stop a tool or the server, and signals that the server ignores.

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

/// A signal and its name.
type Named = (&'static str, SignalKind);

/// Signals that would end a server without a clean shutdown. The server ignores them. Java prints its threads at SIGQUIT.
const WITHOUT_EFFECT: [Named; 4] = [
    ("SIGQUIT", SignalKind::quit()),
    ("SIGUSR1", SignalKind::user_defined1()),
    ("SIGUSR2", SignalKind::user_defined2()),
    ("SIGALRM", SignalKind::alarm()),
];

/// The signal for a write beyond `ulimit -f`. The write also fails with an error.
const SIGXFSZ: i32 = 25;

/// The signals that stop a server.
#[derive(Debug)]
pub struct StopSignals {
    hangup: Option<Signal>,
    interrupt: Interrupt,
}

impl StopSignals {
    /// Starts to listen, and prevents other signals from ending the server.
    ///
    /// SIGHUP stops the server when its terminal is closed, as it stops a Java program. Under `nohup` it stays ignored.
    pub fn listen() -> std::io::Result<StopSignals> {
        let kind = SignalKind::hangup();
        let hangup = if host::ignores_signal(kind.as_raw_value()) { None } else { Some(signal(kind)?) };
        let interrupt = Interrupt { int: signal(SignalKind::interrupt())?, term: signal(SignalKind::terminate())? };
        drop(signal(SignalKind::from_raw(SIGXFSZ))?);
        for (name, kind) in WITHOUT_EFFECT {
            tokio::spawn(ignore(name, signal(kind)?));
        }
        Ok(StopSignals { hangup, interrupt })
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        let Interrupt { int, term } = &mut self.interrupt;
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = int.recv() => "SIGINT",
            _ = term.recv() => "SIGTERM",
            _ = hangup => "SIGHUP",
        }
    }

    /// Logs further signals while the server stops. They need no other action: every step of the shutdown has a time limit.
    pub async fn explain(mut self) {
        loop {
            let signal = self.next().await;
            tracing::warn!(
                signal,
                "the broker is already stopping. `kill -9` ends it immediately, but the next start takes longer"
            );
        }
    }
}

async fn ignore(name: &'static str, mut signal: Signal) {
    while signal.recv().await.is_some() {
        tracing::warn!(signal = name, "ignored this signal; to stop the broker, send SIGTERM");
    }
}

/// Ends the program at the second signal, or `grace` after the first one. An operation that never returns could block a clean exit.
pub(crate) fn exit_on_second_signal(grace: Duration) -> Result<(), Failure> {
    let (mut first, mut second) = (Interrupt::listen()?, Interrupt::listen()?);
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
