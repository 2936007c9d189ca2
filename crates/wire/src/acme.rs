//! Orders certificates from a CA that speaks ACME (RFC 8555).

mod dns;

use crate::web;
use api::{Error, Result, noun::Acme};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use instant_acme::{
    AccountBuilder, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient, Identifier, NewAccount, NewOrder,
    Order, OrderStatus, RetryPolicy,
};
use std::{net::IpAddr, pin::Pin, time::Duration};

/// Longest wait for one answer of the CA.
const PATIENCE: Duration = Duration::from_secs(20);

/// An account at a CA.
pub struct Account(instant_acme::Account);

impl Account {
    /// Registers an account, which agrees to the CA's terms. Gives its credentials too, which are secret.
    pub async fn register(acme: &Acme) -> Result<(Self, Vec<u8>)> {
        let contact = format!("mailto:{}", acme.email);
        let new = NewAccount { contact: &[&contact], terms_of_service_agreed: true, only_return_existing: false };
        let (account, credentials) = builder(acme)?.create(&new, acme.url.clone(), None).await.map_err(failed)?;
        Ok((Self(account), serde_json::to_vec(&credentials).map_err(failed)?))
    }

    /// The account of these credentials.
    pub async fn open(acme: &Acme, credentials: &[u8]) -> Result<Self> {
        builder(acme)?.from_credentials(serde_json::from_slice(credentials).map_err(failed)?).await.map(Self).map_err(failed)
    }

    /// What the answer to an HTTP-01 challenge ends with.
    pub fn thumbprint(&self) -> &str {
        self.0.key_thumbprint()
    }

    /// Gets a certificate chain and its new key, both PEM. With `dns`, the challenge is answered on port 53 of that address; without it,
    /// web servers must answer by the thumbprint already.
    ///
    /// Fails as "not found" when the CA does not know the account any more.
    pub async fn order(&self, host: &str, dns: Option<IpAddr>) -> Result<(String, String)> {
        let mut order = self.0.new_order(&NewOrder::new(&[Identifier::Dns(host.to_owned())])).await.map_err(failed)?;
        let responder = match dns {
            Some(address) => Some(dns::Responder::bind(address, host).await?),
            None => None,
        };
        let proof = accept(&mut order, if dns.is_some() { ChallengeType::Dns01 } else { ChallengeType::Http01 }).await?;
        let Some((responder, proof)) = responder.zip(proof) else { return finish(&mut order).await };
        tokio::select! {
            issued = finish(&mut order) => issued,
            never = responder.serve(&proof) => match never {},
        }
    }
}

/// Asks the CA to validate. Gives the text that DNS would have to answer; None if the name is proved already.
async fn accept(order: &mut Order, kind: ChallengeType) -> Result<Option<String>> {
    let mut all = order.authorizations();
    let first = all.next().await.transpose().map_err(failed)?;
    let Some(mut pending) = first.filter(|one| one.status == AuthorizationStatus::Pending) else { return Ok(None) };
    let mut challenge = pending.challenge(kind).ok_or_else(|| Error::failed("the CA does not offer this kind of challenge"))?;
    challenge.set_ready().await.map_err(failed)?;
    Ok(Some(challenge.key_authorization().dns_value()))
}

async fn finish(order: &mut Order) -> Result<(String, String)> {
    let patience = RetryPolicy::new().timeout(PATIENCE * 3);
    if order.poll_ready(&patience).await.map_err(failed)? != OrderStatus::Ready {
        return Err(Error::failed(refusal(order).await.unwrap_or_else(|| "the CA could not validate the name".to_owned())));
    }
    let key = order.finalize().await.map_err(failed)?;
    Ok((order.poll_certificate(&patience).await.map_err(failed)?, key))
}

/// What the CA saw when it tried the challenge.
async fn refusal(order: &mut Order) -> Option<String> {
    let mut all = order.authorizations();
    let mut first = all.next().await?.ok()?;
    first.refresh().await.ok()?.challenges.iter().find_map(|challenge| challenge.error.as_ref()?.detail.clone())
}

fn failed(error: impl Into<instant_acme::Error>) -> Error {
    match error.into() {
        instant_acme::Error::Api(problem) => {
            let is_unknown = problem.r#type.as_deref() == Some("urn:ietf:params:acme:error:accountDoesNotExist");
            let said = problem.detail.clone().unwrap_or_else(|| problem.to_string());
            if is_unknown { Error::not_found(said) } else { Error::failed(said) }
        }
        other => Error::failed(format!("cannot speak with the CA: {}", web::cause(&other))),
    }
}

fn builder(acme: &Acme) -> Result<AccountBuilder> {
    let unusable = |error: reqwest::Error| Error::failed(format!("the CA's root cannot be used: {}", web::cause(&error)));
    let mut client = web::builder().timeout(PATIENCE);
    if let Some(ca) = &acme.ca {
        client = client.tls_certs_only(reqwest::Certificate::from_pem_bundle(ca.as_bytes()).map_err(unusable)?);
    }
    Ok(instant_acme::Account::builder_with_http(Box::new(Http(client.build().map_err(unusable)?))))
}

/// The HTTP client that the program has anyway.
struct Http(reqwest::Client);

impl HttpClient for Http {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let (client, (head, body)) = (self.0.clone(), request.into_parts());
        Box::pin(async move {
            let Ok(body) = body.collect().await;
            let sent = client.request(head.method, head.uri.to_string()).headers(head.headers).body(body.to_bytes()).send().await;
            Ok(http::Response::from(sent.map_err(|error| instant_acme::Error::Other(error.into()))?).into())
        })
    }
}
