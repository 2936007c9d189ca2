//! Renews the server's certificate before or after it expires, and when the CA changes. The private key stays the same.

use crate::{Options, manager::leader::ManagerLocation};
use base::supervise::Scope;
use http::Method;
use model::{
    Error, Kind, Name, Result, Span, Timestamp,
    path::{AGENT_RENEW, AGENT_TRUST},
};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::sleep};
use wire::{authority::signing_request_for, client::Client, identity::Identity};

/// The certificate is renewed when it has less than this left. Four months allow for a server that is switched off for a season,
/// or a manager that is down for weeks.
const RENEW_BEFORE_EXPIRY: Span = Span::seconds(120 * 24 * 3600);
/// How often the expiry date is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The delay before retrying a renewal that the manager refused or did not answer.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The shortest time between two checks.
const MIN_INTERVAL: Duration = Duration::from_secs(2);
/// The timeout for the renewal request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A callback that stores the renewed identity for the next agent process.
pub type OnRenewed = Arc<dyn Fn(&Identity) -> Result<()> + Send + Sync>;

/// Replaces the server's certificate and trusted CAs while the agent runs.
pub struct Renewal {
    server: Name,
    manager: Arc<ManagerLocation>,
    /// Its lock is held for the whole of a renewal, so that an older answer never replaces a newer one.
    save: Mutex<OnRenewed>,
}

impl Renewal {
    pub fn new(options: &Options, manager: Arc<ManagerLocation>) -> Arc<Self> {
        Arc::new(Self { server: options.server.clone(), manager, save: Mutex::new(Arc::clone(&options.renewed)) })
    }

    /// Returns the certificates of the CAs that this server trusts.
    pub fn trusted(&self) -> String {
        self.manager.identity.current().authority.clone()
    }

    /// Checks the certificate periodically, after a failed handshake and after a loss of contact.
    pub async fn run(self: Arc<Self>) -> std::result::Result<(), String> {
        let (mut pause, mut failures) = (RETRY_INTERVAL, self.manager.handshake_failed.subscribe());
        loop {
            let has_failed = tokio::select! {
                biased;
                () = self.manager.resumed.notified() => false,
                _ = failures.changed() => true,
                () = sleep(pause) => false,
            };
            let address = *failures.borrow();
            // That manager may have a newer CA than the one that this agent follows, as after a recovery.
            let is_renewed = has_failed && self.renew(Some(address)).await.is_ok();
            if is_renewed {
                failures.mark_unchanged();
            }
            pause = if is_renewed || self.check(has_failed).await.is_ok() { CHECK_INTERVAL } else { RETRY_INTERVAL };
            sleep(MIN_INTERVAL).await;
        }
    }

    async fn check(&self, has_failed: bool) -> Result<()> {
        let client = self.manager.link().client.with_timeout(REQUEST_TIMEOUT);
        let expires_soon = is_due(&self.manager.identity.current(), Timestamp(base::env::now_millis()))?;
        let is_needed = expires_soon
            || match client.get_answer::<String>(AGENT_TRUST).await {
                Ok(Ok(trusted)) => trusted != self.trusted(),
                Ok(Err(error)) if error.kind != Kind::Unreachable => false,
                Ok(Err(error)) | Err(error) if error.kind == Kind::Unreachable && !has_failed => return Err(error),
                _ => true,
            };
        if is_needed {
            self.renew(None)
                .await
                .inspect_err(|error| tracing::warn!(%error, "this server's certificate cannot be renewed yet"))?;
        }
        Ok(())
    }

    /// Fetches a certificate from this manager or from any, saves it and starts to use it.
    pub async fn renew(&self, manager: Option<SocketAddr>) -> Result<()> {
        let guard = self.save.lock().await;
        let (save, live) = (Arc::clone(&*guard), self.manager.identity.clone());
        let former = live.current();
        let fresh = match manager {
            Some(address) => Client::renew(address, &self.server, &former).await?,
            None => self.fetch(&former).await?,
        };
        Scope::blocking(move || save(&fresh).map(|()| live.replace(fresh))).await.map_err(Error::failed)?
    }

    async fn fetch(&self, identity: &Identity) -> Result<Identity> {
        let link = self.manager.link();
        let failure = match Client::renew(link.address, &self.server, identity).await {
            Ok(fresh) => return Ok(fresh),
            Err(error) => error,
        };
        let mut others = self.manager.candidates();
        others.remove(&link.address);
        for address in others {
            if let Ok(fresh) = Client::renew(address, &self.server, identity).await {
                return Ok(fresh);
            }
        }
        if failure.kind == Kind::Unreachable {
            return Err(failure);
        }
        // A manager of an earlier release has only this route.
        let (client, request) = (link.client.with_timeout(REQUEST_TIMEOUT), signing_request_for(&identity.key)?);
        let certificate = client.send(Method::POST, AGENT_RENEW, &request).await.map_err(|_| failure)?;
        Ok(Identity { certificate, ..identity.clone() })
    }
}

fn is_due(identity: &Identity, now: Timestamp) -> Result<bool> {
    Ok(now.after(RENEW_BEFORE_EXPIRY) >= identity.expires()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::identity::{Authority, Subject};

    #[test]
    fn the_next_one_is_asked_for_a_third_of_a_year_before_the_end() {
        let days = |days: u64| Duration::from_secs(days * 24 * 3600);
        let authority = Authority::create("test").unwrap();
        let now = Timestamp(base::env::now_millis());
        for (left, due) in [(365, false), (121, false), (119, true), (1, true)] {
            let identity = authority.issue(&Subject::Server(crate::testing::name("s1")), days(left), &[]).unwrap();
            assert_eq!(is_due(&identity, now).unwrap(), due, "{left} days");
        }
    }
}
