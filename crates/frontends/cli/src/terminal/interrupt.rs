//! Catches termination signals, for commands that must clean up before they exit.

use api::{Error, Result};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// A listener for SIGINT, SIGTERM and SIGHUP. While it exists, these signals do not terminate the program. Signals that were
/// ignored when the program started (under `nohup`, or as a script's background job) stay ignored.
pub struct Interrupt(Vec<(SignalKind, Signal)>);

impl Interrupt {
    /// Installs the signal handlers.
    pub fn listen() -> Result<Self> {
        let all = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let meant = all.into_iter().filter(|kind| !is_ignored(*kind));
        let heard: std::io::Result<Vec<_>> = meant.map(|kind| Ok((kind, signal(kind)?))).collect();
        heard.map(Self).map_err(|error| Error::failed(format!("cannot listen for signals: {error}")))
    }

    /// Waits for the next signal and returns its number.
    pub async fn next(&mut self) -> i32 {
        std::future::poll_fn(|cx| {
            let came = self.0.iter_mut().find_map(|(kind, one)| one.poll_recv(cx).is_ready().then_some(kind.as_raw_value()));
            came.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
        })
        .await
    }

    /// Waits for the next signal.
    pub async fn wait(&mut self) {
        self.next().await;
    }
}

fn is_ignored(kind: SignalKind) -> bool {
    // SAFETY: an all-zero `sigaction` is valid, and the call only writes to it because the new action is null (sigaction(2)).
    unsafe {
        let mut now: nix::libc::sigaction = std::mem::zeroed();
        nix::libc::sigaction(kind.as_raw_value(), std::ptr::null(), &raw mut now) == 0 && now.sa_sigaction == nix::libc::SIG_IGN
    }
}
