//! Asks a CA when a certificate should be renewed (ACME Renewal Information, RFC 9773).
//!
//! The request needs no account. The library's own call needs one, and rejects an answer without `Retry-After`.

use super::{Failure, transport::Transport};
use instant_acme::CertificateIdentifier;
use model::{
    Error, Result, Span, Timestamp,
    resource::https::{Acme, RenewalWindow},
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use serde::Deserialize;

/// A CA's recommendation on when to renew one certificate.
#[derive(Debug, PartialEq, Eq)]
pub struct RenewalInfo {
    /// When the certificate should be renewed.
    pub window: RenewalWindow,
    /// The URL of a page that gives the reason.
    pub explanation: Option<String>,
    /// How long to wait before querying the CA again.
    pub retry_after: Option<Span>,
}

#[derive(Deserialize)]
struct Directory {
    #[serde(rename = "renewalInfo")]
    renewal_info: Option<String>,
}

/// Fetches the CA's renewal information for the first certificate of a PEM chain. Returns `None` if the CA offers none.
pub async fn renewal_info(acme: &Acme, chain: &str) -> Result<Option<RenewalInfo>, Failure> {
    let Some(id) = certificate_id(chain) else { return Ok(None) };
    let transport = Transport::new(acme)?;
    let directory: Directory = serde_json::from_slice(&transport.get(&acme.url).await?)
        .map_err(|error| Error::failed(format!("the CA's directory is invalid: {error}")))?;
    let Some(url) = directory.renewal_info else { return Ok(None) };
    let body = transport.get(&format!("{}/{id}", url.trim_end_matches('/'))).await?;
    parse(&body, transport.retry_after()).map(Some).map_err(|error| transport.failure(error))
}

/// Returns the renewal identifier (RFC 9773) of the first certificate of a PEM chain, or `None` if it has no authority key
/// identifier.
pub fn certificate_id(chain: &str) -> Option<CertificateIdentifier<'static>> {
    let first = CertificateDer::from_pem_slice(chain.as_bytes()).ok()?;
    CertificateIdentifier::try_from(&first).ok().map(CertificateIdentifier::into_owned)
}

fn parse(body: &[u8], retry_after: Option<Span>) -> Result<RenewalInfo> {
    let invalid = |why: String| Error::failed(format!("the CA's renewal information is invalid: {why}"));
    let info: instant_acme::RenewalInfo = serde_json::from_slice(body).map_err(|error| invalid(error.to_string()))?;
    let (start, end) = (info.suggested_window.start, info.suggested_window.end);
    if end <= start {
        return Err(invalid("the window does not end after its start".to_owned()));
    }
    let [start, end] = [start, end].map(|at| Timestamp(u64::try_from(at.unix_timestamp_nanos() / 1_000_000).unwrap_or(0)));
    let explanation = info.explanation_url.and_then(|url| reqwest::Url::parse(&url).ok()).map(String::from);
    Ok(RenewalInfo { window: RenewalWindow { start, end }, explanation, retry_after })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_window(start: &str, end: &str) -> Result<RenewalInfo> {
        let body =
            serde_json::json!({"suggestedWindow": {"start": start, "end": end}, "explanationURL": "https://example.org/why"});
        parse(body.to_string().as_bytes(), None)
    }

    #[test]
    fn a_window_is_read_with_its_explanation() {
        let info = parse_window("1970-01-01T01:00:01.5+01:00", "1970-01-01T00:01:00Z").unwrap();
        assert_eq!(info.window, RenewalWindow { start: Timestamp(1500), end: Timestamp(60_000) });
        assert_eq!(info.explanation.as_deref(), Some("https://example.org/why"));
    }

    #[test]
    fn an_empty_reversed_or_unreadable_window_is_invalid() {
        for end in ["2030-01-02T00:00:00Z", "2030-01-01T00:00:00Z", "tomorrow"] {
            assert!(parse_window("2030-01-02T00:00:00Z", end).unwrap_err().message.contains("invalid"), "{end}");
        }
    }
}
