//! Flags for the HTTP options that sites and load balancers share.

use crate::output::message;
use api::{
    Error, Result, Span,
    resource::{
        Backend,
        frontend::proxy::{HeaderRules, HttpChange, HttpOptions, parse_trusted_range, pem_certificates, set_rule},
    },
};
use clap::Args;
use ipnet::IpNet;
use std::sync::{Arc, OnceLock};

/// The flag value that resets an option to its default.
const NONE: &str = "none";

#[derive(Args, Clone, Default, PartialEq, Eq)]
pub struct HttpArgs {
    /// Set a header in each request; none removes all request header rules
    #[arg(long, value_name = "NAME: VALUE")]
    pub request_header: Vec<String>,
    /// Remove a header from each request
    #[arg(long, value_name = "NAME")]
    pub remove_request_header: Vec<String>,
    /// Set a header in each response; none removes all response header rules
    #[arg(long, value_name = "NAME: VALUE")]
    pub response_header: Vec<String>,
    /// Remove a header from each response
    #[arg(long, value_name = "NAME")]
    pub remove_response_header: Vec<String>,
    /// End a request when its client or backend is idle for this long; none restores the default of 1h
    #[arg(long, value_name = "DURATION")]
    pub idle_timeout: Option<String>,
    /// Try the next backend if one does not accept a connection in this time; none restores the default of 2s
    #[arg(long, value_name = "DURATION")]
    pub connect_timeout: Option<String>,
    #[command(flatten)]
    pub trust: TrustArgs,
    /// Verify https:// and grpcs:// backends with the CA certificates in this file; none restores the default of no verification
    #[arg(long, value_name = "FILE")]
    pub backend_ca: Option<String>,
    /// The name expected in the backend's certificate; none restores the default: the backend's DNS name, or else the host name
    #[arg(long, value_name = "NAME")]
    pub backend_name: Option<String>,
    /// The cached contents of the CA file. The request is built again after an edit conflict, but a pipe can be read only once.
    #[arg(skip)]
    pub authorities: OnceLock<Arc<str>>,
}

#[derive(Args, Clone, Default, PartialEq, Eq)]
pub struct TrustArgs {
    /// Trust X-Forwarded-For and X-Forwarded-Proto from these addresses, as in 192.0.2.0/24,198.51.100.7; none trusts no sender
    #[arg(long, value_name = "RANGE", alias = "trusted-proxies")]
    pub trusted_proxy: Vec<String>,
}

impl TrustArgs {
    /// Parses the trusted ranges. Whitespace also separates them, because providers publish their ranges one per line.
    pub fn ranges(&self) -> Result<Vec<IpNet>> {
        if self.trusted_proxy == [NONE] {
            return Ok(Vec::new());
        }
        let words = self.trusted_proxy.iter().flat_map(|text| text.split(',')).flat_map(str::split_whitespace);
        let ranges: Vec<IpNet> = words.map(parse_trusted_range).collect::<Result<_>>()?;
        if ranges.is_empty() && !self.trusted_proxy.is_empty() {
            return Err(Error::usage("the list of trusted proxies is empty: give addresses or ranges, or none"));
        }
        Ok(ranges)
    }
}

impl HttpArgs {
    /// Applies the options that were given, and keeps the others.
    pub fn apply(&self, options: &mut HttpOptions) -> Result<()> {
        self.change()?.apply(options)
    }

    /// Returns the change that the flags request.
    pub fn change(&self) -> Result<HttpChange> {
        let set = HttpOptions {
            request_headers: parse_rules(&self.request_header, &self.remove_request_header)?,
            response_headers: parse_rules(&self.response_header, &self.remove_response_header)?,
            idle_timeout: given(&self.idle_timeout).map(str::parse::<Span>).transpose()?,
            connect_timeout: given(&self.connect_timeout).map(str::parse::<Span>).transpose()?,
            backend_ca: given(&self.backend_ca).map(|file| self.read_authorities(file)).transpose()?,
            backend_name: given(&self.backend_name).map(str::to_ascii_lowercase),
            trusted_proxies: self.trust.ranges()?,
        };
        let flags = [
            ("request_headers", self.request_header.as_slice()),
            ("request_headers", self.remove_request_header.as_slice()),
            ("response_headers", self.response_header.as_slice()),
            ("response_headers", self.remove_response_header.as_slice()),
            ("idle_timeout", self.idle_timeout.as_slice()),
            ("connect_timeout", self.connect_timeout.as_slice()),
            ("backend_ca", self.backend_ca.as_slice()),
            ("backend_name", self.backend_name.as_slice()),
            ("trusted_proxies", self.trust.trusted_proxy.as_slice()),
        ];
        let reset = flags.into_iter().filter(|(_, values)| values.iter().any(|value| value == NONE));
        Ok(HttpChange { reset: reset.map(|(option, _)| option.to_owned()).collect(), set })
    }

    fn read_authorities(&self, file: &str) -> Result<Arc<str>> {
        if let Some(known) = self.authorities.get() {
            return Ok(Arc::clone(known));
        }
        let text = read_ca_file(file)?;
        Ok(Arc::clone(self.authorities.get_or_init(|| text.into())))
    }
}

/// Returns the certificates in a file of CAs as PEM, without anything else that the file has.
pub fn read_ca_file(file: &str) -> Result<String> {
    let text = crate::command::certificates::read_pem(file)?;
    let all = pem_certificates(&text).filter(|all| all.iter().all(|one| wire::certificates::site::expiry(one).is_some()));
    all.map(|all| all.concat()).ok_or_else(|| Error::usage(format!("{file} has no certificate in PEM form, or a damaged one")))
}

fn given(flag: &Option<String>) -> Option<&str> {
    flag.as_deref().filter(|text| *text != NONE)
}

fn parse_rules(set: &[String], remove: &[String]) -> Result<HeaderRules> {
    let mut rules = HeaderRules::new();
    for name in remove.iter().filter(|name| *name != NONE) {
        set_rule(&mut rules, name.trim(), None);
    }
    for text in set.iter().filter(|text| *text != NONE) {
        // A header may contain a credential, so the error does not quote it.
        let (name, value) = text
            .split_once([':', '='])
            .ok_or_else(|| Error::usage("a header needs a name and a value: write it as 'X-Frame-Options: DENY'"))?;
        set_rule(&mut rules, name.trim(), Some(value.trim_matches([' ', '\t']).to_owned()));
    }
    Ok(rules)
}

/// Warns if a TLS backend is used without verification.
pub fn warn_if_unverified(backends: &[Backend], options: &HttpOptions) {
    if options.backend_ca.is_none() && backends.iter().any(|backend| backend.scheme.is_tls()) {
        message::note("  the backend's certificate is not verified: --backend-ca FILE turns verification on");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(all: &[&str]) -> Vec<String> {
        all.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn flags_change_only_their_own_options() {
        let mut options = HttpOptions::default();
        let first = HttpArgs {
            request_header: texts(&["X-A: b=c", "X-Url=http://d"]),
            response_header: texts(&["X-B: 1"]),
            idle_timeout: Some("5m".to_owned()),
            connect_timeout: Some("5".to_owned()),
            trust: TrustArgs { trusted_proxy: texts(&["10.0.0.1,10.1.0.0/16\r\n10.2.0.0/16"]) },
            ..HttpArgs::default()
        };
        let second = HttpArgs {
            remove_request_header: texts(&["x-a"]),
            response_header: texts(&["X-C: 2", NONE]),
            connect_timeout: Some(NONE.to_owned()),
            ..HttpArgs::default()
        };
        [first, second].iter().for_each(|args| args.apply(&mut options).unwrap());
        let expected = serde_json::json!({"request_headers": {"x-a": null, "X-Url": "http://d"}, "response_headers": {"X-C": "2"},
            "idle_timeout": 300_000, "trusted_proxies": ["10.0.0.1/32", "10.1.0.0/16", "10.2.0.0/16"]});
        assert_eq!(api::json::to_value(options).unwrap(), expected);
    }
}
