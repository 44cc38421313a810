//! The signals that stop a server, and those that it ignores.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// A signal and its name.
type NamedSignal = (&'static str, SignalKind);

/// Signals that would end a server without a clean shutdown. The server ignores them.
/// Java prints its threads at SIGQUIT.
const WITHOUT_EFFECT: [NamedSignal; 4] = [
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
    int: Signal,
    term: Signal,
}

impl StopSignals {
    /// Starts to listen, and prevents other signals from ending the server.
    ///
    /// SIGHUP stops the server when its terminal is closed, as it stops a Java program. Under `nohup` it stays ignored.
    pub fn listen() -> std::io::Result<StopSignals> {
        let kind = SignalKind::hangup();
        let hangup = if host::os::ignores_signal(kind.as_raw_value()) { None } else { Some(signal(kind)?) };
        let int = signal(SignalKind::interrupt())?;
        let term = signal(SignalKind::terminate())?;

        // Tokio keeps its handler after the drop, so the signal no longer ends the process.
        drop(signal(SignalKind::from_raw(SIGXFSZ))?);
        for (name, kind) in WITHOUT_EFFECT {
            tokio::spawn(ignore(name, signal(kind)?));
        }
        Ok(StopSignals { hangup, int, term })
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.int.recv() => "SIGINT",
            _ = self.term.recv() => "SIGTERM",
            _ = hangup => "SIGHUP",
        }
    }

    /// Logs further signals while the server stops.
    /// They need no other action: every step of the shutdown has a time limit.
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
