//! Generates the Nginx directives for trusted proxies: the client's address and scheme, and the redirect to HTTPS that depends on
//! them.

use super::{fingerprint, permanent_redirect};
use crate::proxy::without_stand_ins;
use ipnet::IpNet;

/// A set of trusted proxies. Each set has its own Nginx variables, whose names contain a hash of its ranges.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrustedProxies {
    ranges: Vec<IpNet>,
    id: String,
}

impl TrustedProxies {
    /// Creates the union of several lists of address ranges.
    pub fn from_lists(lists: &[&[IpNet]]) -> Self {
        let ranges = IpNet::aggregate(&without_stand_ins(&lists.concat()));
        let text: String = ranges.iter().map(|range| format!("{range} ")).collect();
        Self { id: format!("{:016x}", fingerprint(text.as_bytes())), ranges }
    }

    /// Whether no proxy is trusted.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Generates the definitions of this set's Nginx variables. The first entry of `X-Forwarded-Proto` is taken as the client's
    /// scheme.
    pub fn variables(&self, https_port: &str) -> String {
        if self.is_empty() {
            return String::new();
        }
        let (id, ranges) = (&self.id, self.ranges.iter().map(|range| format!("    {range} 1;\n")).collect::<String>());
        format!(
            "geo $realip_remote_addr $trusted_{id} {{\n    default 0;\n{ranges}}}\n\
             map $trusted_{id}:$http_x_forwarded_proto $forwarded_{id} {{\n    ~*^1:(?:https|wss)\\b https;\n    ~*^1:(?:http|ws)\\b http;\n}}\n\
             map $forwarded_{id} $scheme_{id} {{\n    default $forwarded_{id};\n    '' $scheme;\n}}\n\
             map $scheme_{id} $redirect_{id} {{\n    http $redirect_status;\n}}\n\
             map $forwarded_{id} $port_{id} {{\n    '' '{https_port}';\n}}\n"
        )
    }

    /// The directives that make `$remote_addr` the last address in `X-Forwarded-For` that is not a trusted proxy's.
    pub fn real_ip(&self) -> String {
        self.ranges.iter().map(|range| format!("set_real_ip_from {range};\n")).collect()
    }

    /// Returns the Nginx variable that holds the scheme that the client used.
    pub fn scheme(&self) -> String {
        if self.is_empty() { "$scheme".to_owned() } else { format!("$scheme_{}", self.id) }
    }

    /// Returns the Nginx variable to send as `X-Forwarded-For`. With trusted proxies that is only the client's address, because
    /// the rest of the list could mislead an application.
    pub fn forwarded_for(&self) -> &'static str {
        if self.is_empty() { "$proxy_add_x_forwarded_for" } else { "$remote_addr" }
    }

    /// Generates the directives that redirect plain HTTP requests to HTTPS. A client behind a trusted proxy is sent to that
    /// proxy's port 443.
    pub fn https_redirect(&self, https_port: &str) -> String {
        if self.is_empty() {
            return permanent_redirect(&format!("https://$host{https_port}$request_uri"));
        }
        let id = &self.id;
        let redirect =
            |status| format!("if ($redirect_{id} = {status}) {{\n    return {status} https://$host$port_{id}$request_uri;\n}}\n");
        redirect(301) + &redirect(308)
    }
}
