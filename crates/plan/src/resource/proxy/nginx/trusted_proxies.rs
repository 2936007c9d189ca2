//! Trusted proxies in Nginx: the client's address and scheme, and the redirect to HTTPS that depends on them.

use super::{fingerprint, permanent_redirect};
use ipnet::IpNet;

/// A set of trusted proxies. Each set has its own variables, which are named after its ranges.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrustedProxies {
    ranges: Vec<IpNet>,
    id: String,
}

impl TrustedProxies {
    /// The union of these lists.
    pub fn from_lists(lists: &[&[IpNet]]) -> Self {
        let ranges = IpNet::aggregate(&lists.concat());
        let text: String = ranges.iter().map(|range| format!("{range} ")).collect();
        Self { id: format!("{:016x}", fingerprint(text.as_bytes())), ranges }
    }

    /// Whether no proxy is trusted.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The definitions of its variables. The first entry of `X-Forwarded-Proto` is the scheme that the client used.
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

    /// The variable with the scheme that the client used.
    pub fn scheme(&self) -> String {
        if self.is_empty() { "$scheme".to_owned() } else { format!("$scheme_{}", self.id) }
    }

    /// The variable for `X-Forwarded-For`. Once the client is known, the rest of the list could only mislead an app.
    pub fn forwarded_for(&self) -> &'static str {
        if self.is_empty() { "$proxy_add_x_forwarded_for" } else { "$remote_addr" }
    }

    /// The directives that redirect a client of plain HTTP. A client of a trusted proxy is sent to that proxy's port 443.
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
