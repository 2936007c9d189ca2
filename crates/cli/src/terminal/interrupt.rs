//! Signals that ask a command to end, for commands with something to tidy up first.

use api::{Error, Result};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Ctrl-C, a polite kill, and a terminal that is gone. As long as it exists none of them ends the program by itself. What this program was
/// started to ignore (`nohup`, a script's job in the background) it ignores.
pub struct Interrupt(Vec<(SignalKind, Signal)>);

impl Interrupt {
    /// Hears them from now on.
    pub fn listen() -> Result<Self> {
        let all = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let meant = all.into_iter().filter(|kind| !is_ignored(*kind));
        let heard: std::io::Result<Vec<_>> = meant.map(|kind| Ok((kind, signal(kind)?))).collect();
        heard.map(Self).map_err(|error| Error::failed(format!("cannot listen for signals: {error}")))
    }

    /// Waits for one: its number.
    pub async fn next(&mut self) -> i32 {
        std::future::poll_fn(|cx| {
            let came = self.0.iter_mut().find_map(|(kind, one)| one.poll_recv(cx).is_ready().then_some(kind.as_raw_value()));
            came.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
        })
        .await
    }

    /// Waits for one.
    pub async fn wait(&mut self) {
        self.next().await;
    }
}

fn is_ignored(kind: SignalKind) -> bool {
    // SAFETY: all-zero is a valid sigaction, which is only written to (sigaction(2)).
    unsafe {
        let mut now: nix::libc::sigaction = std::mem::zeroed();
        nix::libc::sigaction(kind.as_raw_value(), std::ptr::null(), &raw mut now) == 0 && now.sa_sigaction == nix::libc::SIG_IGN
    }
}
