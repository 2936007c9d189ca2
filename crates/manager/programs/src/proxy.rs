//! The inputs that Nginx and HAProxy share: the resolved addresses of backends, and the certificates of host names.

use api::{Name, network::ipv6::STAND_INS, resource::Tls, spec::PublishedPort};
use ipnet::IpNet;
use sha2::{Digest as _, Sha256};
use std::net::SocketAddrV4;

/// One resolved address of a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// An address such as `10.0.4.20:9000`, or a host name and port that the load balancer resolves through DNS.
    pub target: String,
    /// The name of the backend, if it has one.
    pub label: Option<Name>,
    /// The share of requests that this address gets, relative to the other backend addresses.
    pub weight: u8,
    /// Whether the target is a fixed container address in the cluster at which no healthy container is running at the moment.
    pub vacant: bool,
    pub role: Role,
    /// The job whose requests are counted at this member, if its autoscaling rule needs that.
    pub counted_for: Option<Name>,
    /// The counters of this member's responses, while a guard tries a new revision.
    pub trial: Option<TrialCounters>,
    /// The version that this instance runs, while a site's backend is being deployed or has several versions.
    pub version: Option<Version>,
}

/// What a member of a backend stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The backend itself, or one of its instances.
    Direct,
    /// The holder of a job that has no ready instance. It is never checked, because a connection to it wakes the job.
    Holder,
    /// A job's holder, for use when all other members have failed.
    Backup,
    /// An instance of a version that gets no more requests, except for the assets of the pages that it has served.
    Former,
}

impl Member {
    /// Creates a direct member without a label.
    pub const fn new(target: String, weight: u8) -> Self {
        Self { target, label: None, weight, vacant: false, role: Role::Direct, counted_for: None, trial: None, version: None }
    }

    /// Returns the member's socket address, or `None` if the member is a host name.
    pub fn address(&self) -> Option<SocketAddrV4> {
        self.target.parse().ok()
    }

    /// Returns the member's host name, or `None` if the member is an IP address.
    pub fn dns_name(&self) -> Option<&str> {
        self.target.split(':').next().filter(|_| self.address().is_none())
    }

    /// Returns this backend's server name in the HAProxy configuration. The name includes the address, so it changes when the
    /// address does.
    pub fn name(&self) -> String {
        let label = if self.role == Role::Backup { Some("backup") } else { self.label.as_ref().map(Name::as_str) };
        label.map_or_else(|| self.target.clone(), |label| format!("{label}:{}", self.target))
    }
}

/// The names of the request counters of the old or the new instances in one trial.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrialCounters {
    /// The counter of all responses.
    pub responses: Name,
    /// The counter of the responses with a status from 500, and of the requests whose visitor left before the response.
    pub errors: Name,
}

/// One revision of a job in one deployment, as a visitor's cookie names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// A hash of the name of the backend's first job. It names the cookie, because the paths of a site may lead to different jobs.
    pub job: u64,
    /// A hash of the job, the deployment and the revision, so that a cookie from an earlier deployment has no effect.
    pub id: u64,
}

impl Version {
    pub fn cookie_name(self) -> String {
        format!("roost_{:016x}", self.job)
    }

    pub fn cookie_value(self) -> String {
        format!("{:016x}", self.id)
    }
}

/// The current HTTPS state of a host name.
#[derive(Clone, Copy, Default)]
pub struct Https<'a> {
    /// The certificate to serve: the one issued through ACME, or else the one from the spec.
    pub tls: Option<&'a Tls>,
    /// The ACME account thumbprint with which HTTP-01 challenges are answered.
    pub thumbprint: Option<&'a str>,
}

/// Returns the name of the file that holds these backend CA certificates. Sites with the same CAs share the file.
pub(crate) fn ca_file(certificates: &str) -> String {
    format!("ca-{}.crt", hex::encode(&Sha256::digest(certificates)[..16]))
}

/// Returns the ranges without [`STAND_INS`]. Any IPv6 client can have a stand-in, so no list may admit or trust one.
pub(crate) fn without_stand_ins(ranges: &[IpNet]) -> Vec<IpNet> {
    let (stand_ins, mut rest) = (IpNet::V4(STAND_INS), Vec::new());
    for range in ranges.iter().filter(|range| !stand_ins.contains(*range)) {
        if range.contains(&stand_ins) {
            let parts = range.subnets(STAND_INS.prefix_len()).into_iter().flatten();
            rest.extend(IpNet::aggregate(&parts.filter(|part| *part != stand_ins).collect::<Vec<IpNet>>()));
        } else {
            rest.push(*range);
        }
    }
    rest
}

/// Returns the `:PORT` suffix for redirects to HTTPS, or an empty string if port 443 is published as 443 or not at all.
pub(crate) fn https_port_suffix(publish: &[PublishedPort]) -> String {
    let port = publish.iter().filter(|port| port.container == 443).map(|port| port.host).min_by_key(|port| *port != 443);
    port.filter(|port| *port != 443).map(|port| format!(":{port}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stand_ins_leave_a_list() {
        let ranges = |text: &str| text.split(' ').map(|range| range.parse().unwrap()).collect::<Vec<IpNet>>();
        assert_eq!(
            without_stand_ins(&ranges("192.0.2.0/24 248.1.0.0/16 240.0.0.0/4 ::/0")),
            ranges("192.0.2.0/24 240.0.0.0/5 249.0.0.0/8 250.0.0.0/7 252.0.0.0/6 ::/0")
        );
    }
}
