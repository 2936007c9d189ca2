//! The lists of servers that web servers and load balancers run on. Each listed server runs one Nginx or HAProxy instance.

use crate::view::{InstanceDiagnosis, InstanceState};
use crate::{
    Name,
    resource::{RecordView, Resource, ResourceContainer, Spec, Vip, Webserver},
};

/// The maximum number of servers that a web server runs on. The manager configures and probes an instance on each.
const SERVERS_MAX: usize = 64;

impl Webserver {
    /// Returns the servers that the web server runs on, starting with `server`.
    pub fn all_servers(&self) -> &[Name] {
        if self.servers.is_empty() { std::slice::from_ref(&self.server) } else { &self.servers }
    }

    /// Replaces the servers of the web server and of its floating IP. An empty list changes nothing.
    pub fn set_servers(&mut self, servers: &[Name]) {
        let Some(first) = servers.first() else { return };
        self.server = first.clone();
        self.servers = if servers.len() > 1 { servers.to_vec() } else { Vec::new() };
        self.vip.iter_mut().for_each(|vip| vip.servers = servers.to_vec());
    }

    /// Returns the validation errors in the server list and the floating IP.
    pub(crate) fn validate_servers(&self) -> Vec<String> {
        let servers = self.all_servers();
        if servers.len() > SERVERS_MAX {
            return vec![format!("a web server has at most {SERVERS_MAX} servers, not {}", servers.len())];
        }
        let repeated = servers.iter().enumerate().find(|(at, server)| servers[..*at].contains(server));
        let mut out: Vec<String> = repeated.iter().map(|(_, server)| format!("server {server} is named twice")).collect();
        if servers.first() != Some(&self.server) {
            out.push(format!("the list of servers must begin with {}, which the field server names", self.server));
        }
        if self.vip.as_ref().is_some_and(|vip| vip.servers != servers) {
            out.push("its floating IP must be on its own servers".to_owned());
        }
        out.extend(self.vip.iter().flat_map(Vip::validate));
        out
    }
}

impl Spec {
    /// Returns the digest of the image of a web server's or load balancer's program.
    pub fn proxy_image(&self) -> Option<&str> {
        match self {
            Self::Webserver(webserver) => webserver.image.digest.as_deref(),
            Self::Lb(lb) => lb.image.as_ref()?.digest.as_deref(),
            _ => None,
        }
    }

    /// Returns the servers that each run one Nginx or HAProxy container for this resource. The list is empty for other kinds, and
    /// for a load balancer that may move between servers.
    pub fn instance_servers(&self) -> &[Name] {
        match self {
            Self::Webserver(webserver) => webserver.all_servers(),
            Self::Lb(lb) if lb.image.is_some() => &lb.servers,
            _ => &[],
        }
    }
}

impl ResourceContainer {
    /// Returns the diagnosis, or the reported state if the summary comes from an older manager.
    pub fn diagnosed(&self) -> InstanceDiagnosis {
        self.diagnosis.unwrap_or(self.state.into())
    }

    /// Whether the container is ready or its server is lost. In both cases a caller can stop waiting for it.
    pub fn is_ready_or_lost(&self) -> bool {
        self.serves || self.state == InstanceState::Unknown
    }
}

impl RecordView {
    /// Returns the most serious diagnosis of the resource's containers. A resource without containers counts as running.
    pub fn diagnosed(&self) -> InstanceDiagnosis {
        let all = self.runs.iter().map(ResourceContainer::diagnosed);
        all.min_by_key(|one| (one.is_healthy(), one.problem.is_none(), one.problem)).unwrap_or(InstanceState::Running.into())
    }

    /// Whether the service works, but lacks its replica or its instances on some servers.
    pub fn is_degraded(&self) -> bool {
        let is_healthy = |runs: &ResourceContainer| runs.diagnosed().is_healthy();
        if matches!(self.record.spec, Spec::Db(_)) {
            return self.runs.first().is_some_and(is_healthy) && !self.diagnosed().is_healthy();
        }
        (1..self.record.spec.instance_servers().len()).contains(&self.instances().filter(|runs| is_healthy(runs)).count())
    }

    /// Returns the state that lists show for a database, web server or load balancer.
    pub fn state(&self) -> &'static str {
        if self.is_degraded() { "degraded" } else { self.diagnosed().state.as_str() }
    }

    /// Returns the resource's containers, except those of its floating IP.
    pub fn instances(&self) -> impl Iterator<Item = &ResourceContainer> {
        let part = self.record.spec.floating_ip().map_or("vrrp", Vip::container_part);
        let holds_address = move |runs: &ResourceContainer| {
            runs.server.as_ref().is_some_and(|server| runs.name.as_str() == format!("{}-{part}-{server}", self.record.name))
        };
        self.runs.iter().filter(move |runs| !holds_address(runs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn webserver(fields: &str) -> Webserver {
        crate::json::from_str(&format!(r#"{{"server": "s1", "image": {{"name": "nginx"}}{fields}}}"#)).unwrap()
    }

    #[test]
    fn one_server_is_stored_in_the_released_form() {
        let mut spec = webserver(r#", "servers": ["s1", "s2"]"#);
        spec.set_servers(&["s2".parse().unwrap()]);
        let json = crate::json::to_value(&spec).unwrap();
        assert!(json["server"] == "s2" && json.get("servers").is_none() && json.get("vip").is_none(), "{json}");
    }

    #[test]
    fn servers_that_contradict_each_other_are_refused() {
        let vip = |servers| {
            format!(r#", "vip": {{"servers": {servers}, "address": "10.1.1.1", "password": {{}}, "image": {{"name": "k"}}}}"#)
        };
        for (fields, says) in [
            (r#", "servers": ["s1", "s2"]"#.to_owned(), ""),
            (r#", "servers": ["s2", "s1"]"#.to_owned(), "must begin with s1"),
            (r#", "servers": ["s1", "s2", "s1"]"#.to_owned(), "s1 is named twice"),
            (vip(r#"["s1", "s2"]"#), "on its own servers"),
            (vip(r#"["s1"]"#), "2 to 8"),
        ] {
            let said = webserver(&fields).validate();
            assert!(said.len() == usize::from(!says.is_empty()) && said.concat().contains(says), "{fields}: {said:?}");
        }
    }
}
