//! Renews the server's certificate long before it expires, keeping the same private key.

use crate::{Options, manager::leader::ManagerLocation};
use api::{Result, Span, Timestamp, path::AGENT_RENEW};
use http::Method;
use std::{sync::Arc, time::Duration};
use wire::{authority::signing_request_for, identity::Identity};

/// The certificate is renewed when it has less than this left. Four months allow for a server that is switched off for a season,
/// or a manager that is down for weeks.
const RENEW_BEFORE_EXPIRY: Span = Span::seconds(120 * 24 * 3600);
/// How often the expiry date is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The delay before retrying a renewal that the manager refused or did not answer.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout for the renewal request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A callback that stores the renewed identity for the next agent process.
pub type OnRenewed = Arc<dyn Fn(&Identity) -> Result<()> + Send + Sync>;

/// Checks the certificate periodically. After a renewal it returns an error, so that the process restarts with the new
/// certificate.
pub async fn run(options: Options, manager: Arc<ManagerLocation>) -> std::result::Result<(), String> {
    loop {
        let now = Timestamp(base::env::now_millis());
        let pause = match is_due(&options.identity, now) {
            Ok(false) => CHECK_INTERVAL,
            Ok(true) => match renew(&options, &manager).await {
                Ok(()) => return Err("this server has a new certificate, and restarts to use it".to_owned()),
                Err(error) => {
                    tracing::warn!(%error, "this server's certificate expires soon and could not be renewed yet");
                    RETRY_INTERVAL
                }
            },
            Err(error) => return Err(error.message),
        };
        tokio::time::sleep(pause).await;
    }
}

fn is_due(identity: &Identity, now: Timestamp) -> Result<bool> {
    Ok(now.after(RENEW_BEFORE_EXPIRY) >= identity.expires()?)
}

async fn renew(options: &Options, manager: &ManagerLocation) -> Result<()> {
    let client = manager.link().client.with_timeout(REQUEST_TIMEOUT);
    let certificate: String = client.send(Method::POST, AGENT_RENEW, &signing_request_for(&options.identity.key)?).await?;
    (options.renewed)(&Identity { certificate, ..options.identity.clone() })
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
