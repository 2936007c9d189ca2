//! Measures for how long the manager has been silent.

use base::sync::IgnorePoison as _;
use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// Tracks when the manager was last in contact. The session and the heartbeat thread update it.
pub struct Contact(Mutex<ContactState>);

struct ContactState {
    /// The time of the last contact, or of the agent's start.
    last: Instant,
    in_session: bool,
    /// Whether a heartbeat acknowledgement has ever arrived. A manager of an older version sends none, and a stateless firewall
    /// drops them. In those cases only the end of the session indicates an outage.
    gets_acks: bool,
}

impl Contact {
    /// Creates a tracker that counts the silence from now.
    pub fn new() -> Self {
        Self(Mutex::new(ContactState { last: base::env::timer(), in_session: false, gets_acks: false }))
    }

    /// Records that an assignment has arrived.
    pub fn renew(&self) {
        let mut signs = self.lock();
        (signs.last, signs.in_session) = (base::env::timer(), true);
    }

    /// Records the acknowledgement of a heartbeat. It counts only during a session, because no assignments arrive without one.
    pub fn acknowledged(&self) {
        let mut signs = self.lock();
        if signs.in_session {
            (signs.last, signs.gets_acks) = (base::env::timer(), true);
        }
    }

    /// Records that a session has ended or could not be established.
    pub fn session_ended(&self) {
        let mut signs = self.lock();
        if std::mem::take(&mut signs.in_session) && !signs.gets_acks {
            signs.last = base::env::timer();
        }
    }

    /// Returns the time since the last contact with the manager.
    pub fn silence(&self) -> Duration {
        let signs = self.lock();
        if signs.in_session && !signs.gets_acks {
            Duration::ZERO
        } else {
            base::env::timer().saturating_duration_since(signs.last)
        }
    }

    /// Waits until the manager has been silent for `length`.
    pub async fn wait_for_silence(&self, length: Duration) {
        while let Some(left) = length.checked_sub(self.silence()).filter(|left| !left.is_zero()) {
            sleep(left).await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, ContactState> {
        self.0.lock().ignore_poison()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn missing_acknowledgements_count_only_when_one_has_arrived_before() {
        let contact = Contact::new();
        contact.renew();
        sleep(60 * SECOND).await;
        assert_eq!(contact.silence(), Duration::ZERO);
        contact.acknowledged();
        contact.wait_for_silence(2 * SECOND).await;
        assert_eq!(contact.silence(), 2 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn failed_attempts_and_acknowledgements_without_a_session_do_not_end_the_silence() {
        let contact = Contact::new();
        contact.renew();
        sleep(60 * SECOND).await;
        for _ in 0..3 {
            contact.session_ended();
            contact.acknowledged();
            sleep(SECOND).await;
        }
        assert_eq!(contact.silence(), 3 * SECOND);
    }
}
