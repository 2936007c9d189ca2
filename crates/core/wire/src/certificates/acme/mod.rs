//! Orders certificates from a CA through ACME (RFC 8555).

mod dns;
mod renewal;
mod transport;

pub use renewal::{RenewalInfo, renewal_info};

use crate::web_request;
use futures_util::future::BoxFuture;
use instant_acme::{
    AuthorizationStatus, ChallengeType, ExternalAccountKey, Identifier, NewAccount, NewOrder, Order, OrderStatus,
};
use model::{Error, Result, Span, resource::https::Acme};
use std::{net::IpAddr, time::Duration};
use transport::{Transport, Unavailable};

/// Longest wait for an order to be validated, and then to be issued. Other orders wait meanwhile.
const POLL_TIMEOUT: Duration = Duration::from_secs(300);
/// The first and the longest pause between two polls of an order, when the CA sends no `Retry-After`.
const POLL_PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

/// A failed exchange with a CA.
#[derive(Debug)]
pub struct Failure {
    /// The cause.
    pub error: Error,
    /// The `Retry-After` of the CA's last response.
    pub retry_after: Option<Span>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, retry_after: None }
    }
}

/// Writes the TXT records of DNS-01 challenges. A name is fully qualified, and its other values stay.
pub trait DnsZone: Sync {
    /// Adds a record, and returns once the zone's name servers have it.
    fn add(&self, name: &str, value: &str) -> BoxFuture<'_, Result<()>>;

    /// Removes a record, if it exists.
    fn remove(&self, name: &str, value: &str) -> BoxFuture<'_, Result<()>>;
}

/// How an order proves the control of its host name.
#[derive(Clone, Copy)]
pub enum Challenge<'a> {
    /// By HTTP-01, which web servers must already answer with the account's thumbprint.
    Http,
    /// By DNS-01, which is answered on port 53 of this address.
    Responder(IpAddr),
    /// By DNS-01, with a record in the host name's zone.
    Zone(&'a dyn DnsZone),
}

/// An account at a CA.
pub struct Account {
    inner: instant_acme::Account,
    transport: Transport,
}

impl Account {
    /// Registers an account, which agrees to the CA's terms. Returns its credentials too, which are secret.
    ///
    /// `hmac_key` is the decoded key of `acme.eab`.
    pub async fn register(acme: &Acme, hmac_key: Option<&[u8]>) -> Result<(Self, Vec<u8>), Failure> {
        let (transport, contact) = (Transport::new(acme)?, format!("mailto:{}", acme.email));
        let new = NewAccount { contact: &[&contact], terms_of_service_agreed: true, only_return_existing: false };
        let binding = acme.key_id().zip(hmac_key).map(|(id, key)| ExternalAccountKey::new(id.to_owned(), key));
        let created = transport.account_builder().create(&new, acme.url.clone(), binding.as_ref()).await;
        let (inner, credentials) = created.map_err(|error| transport.failure(to_api_error(error)))?;
        Ok((Self { inner, transport }, serde_json::to_vec(&credentials).map_err(to_api_error)?))
    }

    /// Opens the account of these credentials.
    pub async fn open(acme: &Acme, credentials: &[u8]) -> Result<Self, Failure> {
        let transport = Transport::new(acme)?;
        let opened =
            transport.account_builder().from_credentials(serde_json::from_slice(credentials).map_err(to_api_error)?).await;
        Ok(Self { inner: opened.map_err(|error| transport.failure(to_api_error(error)))?, transport })
    }

    /// Returns the account key's thumbprint, which is the last part of the response to every HTTP-01 challenge.
    pub fn thumbprint(&self) -> &str {
        self.inner.key_thumbprint()
    }

    /// Orders a certificate, and returns the chain and its new key in PEM. `replaces` is the chain that is being renewed.
    ///
    /// Fails with "not found" if the account no longer exists at the CA.
    pub async fn order(&self, host: &str, challenge: Challenge<'_>, replaces: Option<&str>) -> Result<(String, String), Failure> {
        let issued = async {
            let mut order = self.new_order(host, replaces).await?;
            let (responder, kind) = match challenge {
                Challenge::Http => (None, ChallengeType::Http01),
                Challenge::Responder(address) => (Some(dns::Responder::bind(address, host).await?), ChallengeType::Dns01),
                Challenge::Zone(zone) => return self.finish_in_zone(&mut order, zone, &dns::record_name(host)).await,
            };
            let proof = pending_challenge(&mut order, kind, true).await?;
            let Some((responder, proof)) = responder.zip(proof) else { return self.finish(&mut order).await };
            tokio::select! {
                issued = self.finish(&mut order) => issued,
                never = responder.serve(&proof) => match never {},
            }
        };
        issued.await.map_err(|error| self.transport.failure(error))
    }

    /// Creates an order, with `replaces` (RFC 9773, 5) if the CA accepts that.
    ///
    /// CAs reject the field with various errors: after an interrupted renewal, or when another account ordered the old certificate.
    /// Such an error would recur until the certificate has expired, so the order is then repeated without the field.
    async fn new_order(&self, host: &str, replaces: Option<&str>) -> Result<Order> {
        let names = [Identifier::Dns(host.to_owned())];
        if let Some(id) = replaces.and_then(renewal::certificate_id) {
            match self.inner.new_order(&NewOrder::new(&names).replaces(id)).await {
                Err(instant_acme::Error::Other(error)) if error.is::<Unavailable>() => {
                    return Err(Error::failed(error.to_string()));
                }
                Err(instant_acme::Error::Unsupported(_)) => {}
                Err(error) => tracing::info!(host, %error, "the CA rejected the order as a replacement; ordering without"),
                Ok(order) => return Ok(order),
            }
        }
        self.inner.new_order(&NewOrder::new(&names)).await.map_err(to_api_error)
    }

    /// Finishes an order with a record in a zone. The record is removed whatever the outcome.
    async fn finish_in_zone(&self, order: &mut Order, zone: &dyn DnsZone, name: &str) -> Result<(String, String)> {
        let Some(proof) = pending_challenge(order, ChallengeType::Dns01, false).await? else { return self.finish(order).await };
        let issued = async {
            zone.add(name, &proof).await?;
            pending_challenge(order, ChallengeType::Dns01, true).await?;
            self.finish(order).await
        };
        let issued = issued.await;
        if let Err(error) = zone.remove(name, &proof).await {
            tracing::warn!(name, %error, "the record of a DNS challenge stays in its zone");
        }
        issued
    }

    async fn finish(&self, order: &mut Order) -> Result<(String, String)> {
        if self.poll_while(order, OrderStatus::Pending).await? != OrderStatus::Ready {
            return Err(Error::failed(
                challenge_error(order).await.unwrap_or_else(|| "the CA could not validate the name".to_owned()),
            ));
        }
        let key = order.finalize().await.map_err(to_api_error)?;
        self.poll_while(order, OrderStatus::Processing).await?;
        let chain = order.certificate().await.map_err(to_api_error)?;
        Ok((chain.ok_or_else(|| Error::failed("the CA sent no certificate"))?, key))
    }

    /// Polls an order while it has this status, and returns the next status.
    ///
    /// The ACME library's own loop ignores the `Retry-After` of the response that began the wait, and abandons the order if a
    /// later `Retry-After` is long. This loop polls a last time at its deadline, because an abandoned order may still count
    /// against the CA's limits.
    async fn poll_while(&self, order: &mut Order, status: OrderStatus) -> Result<OrderStatus> {
        let (deadline, mut backoff) = (base::env::timer() + POLL_TIMEOUT, POLL_PAUSE.0);
        while order.state().status == status {
            let left = deadline.saturating_duration_since(base::env::timer());
            if left.is_zero() {
                return Err(Error::failed(format!("the CA has not finished the order within {} s", POLL_TIMEOUT.as_secs())));
            }
            let pause = self.transport.retry_after().map_or(backoff, |span| span.duration().max(backoff));
            tokio::time::sleep(pause.min(left)).await;
            backoff = (backoff * 2).min(POLL_PAUSE.1);
            order.refresh().await.map_err(to_api_error)?;
        }
        let state = order.state();
        state.error.clone().map_or(Ok(state.status), |problem| Err(to_api_error(problem)))
    }
}

/// Returns the TXT value for a DNS-01 challenge, or `None` if the name is already authorised. With `validate`, it asks the CA to
/// validate the challenge.
async fn pending_challenge(order: &mut Order, kind: ChallengeType, validate: bool) -> Result<Option<String>> {
    let mut all = order.authorizations();
    let first = all.next().await.transpose().map_err(to_api_error)?;
    let Some(mut pending) = first.filter(|one| one.status == AuthorizationStatus::Pending) else { return Ok(None) };
    let mut challenge = pending.challenge(kind).ok_or_else(|| Error::failed("the CA does not offer this kind of challenge"))?;
    if validate {
        challenge.set_ready().await.map_err(to_api_error)?;
    }
    Ok(Some(challenge.key_authorization().dns_value()))
}

/// Returns the CA's error message for a failed challenge.
async fn challenge_error(order: &mut Order) -> Option<String> {
    let mut all = order.authorizations();
    let mut first = all.next().await?.ok()?;
    first.refresh().await.ok()?.challenges.iter().find_map(|challenge| challenge.error.as_ref()?.detail.clone())
}

fn to_api_error(error: impl Into<instant_acme::Error>) -> Error {
    match error.into() {
        instant_acme::Error::Api(problem) => {
            let said = problem.detail.clone().unwrap_or_else(|| problem.to_string());
            match problem.r#type.as_deref().and_then(|kind| kind.strip_prefix("urn:ietf:params:acme:error:")) {
                Some("accountDoesNotExist") => Error::not_found(said),
                Some("externalAccountRequired") => {
                    Error::failed("the CA requires an external account binding: add --acme-eab-kid and --acme-eab-key-file")
                }
                _ => Error::failed(said),
            }
        }
        instant_acme::Error::Other(error) if error.is::<Unavailable>() => Error::failed(error.to_string()),
        other => Error::failed(format!("cannot communicate with the CA: {}", web_request::root_cause(&other))),
    }
}
