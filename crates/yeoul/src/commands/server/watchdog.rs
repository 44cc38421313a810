//! Keep-alive messages to systemd, if the broker is a service with `WatchdogSec=`.

use std::time::Duration;

use sd_notify::NotifyState;
use tokio::time::{MissedTickBehavior, interval};

/// Sends two messages in each watchdog interval. The messages stop when the threads that process requests hang, so that
/// systemd restarts the broker.
pub fn start() {
    if let Some(limit) = sd_notify::watchdog_enabled().filter(|limit| *limit > Duration::from_micros(1)) {
        let mut ticks = interval(limit / 2);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        tokio::spawn(async move {
            loop {
                ticks.tick().await;
                // If the message is lost, the next one follows soon.
                let _ = super::systemd::notify(&[NotifyState::Watchdog]);
            }
        });
    }
}
