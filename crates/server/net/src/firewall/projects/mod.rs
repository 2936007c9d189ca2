//! The firewall for projects, policies and isolation groups, in tables of its own. A server that needs none of them has no such
//! tables. This module does no I/O.

mod bridge;
mod forward;
mod groups;
mod policies;

use ipnet::Ipv4Net;
use model::network::{dataplane::Dataplane, ipv6::Prefix, isolation::ProjectFilter, policies::PolicyFilter, segment::Bridge};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    net::{Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

/// The name of the table, in the families `inet` and `bridge`.
pub const TABLE: &str = "roost-projects";

/// All inputs from which the tables are rendered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProjectRules {
    has_projects: bool,
    filter: Arc<ProjectFilter>,
    policies: PolicyFilter,
    /// The bridges of this server's networks.
    bridges: Vec<Bridge>,
    gateway: Ipv4Addr,
    subnet: Ipv4Net,
    /// The ranges of this server's networks, except physical LANs, each with its IPv6 subnet.
    networks: BTreeMap<Ipv4Net, Option<Prefix>>,
    /// The tunnel addresses of the other servers. Each is followed by its server's gateway address.
    servers: Vec<Ipv4Addr>,
}

impl ProjectRules {
    /// Returns `None` if the cluster has no projects, and no pod of this server has a policy or an isolation group.
    pub fn new(dataplane: &Dataplane) -> Option<Self> {
        if dataplane.projects.is_none() && dataplane.policies.is_empty() {
            return None;
        }
        let segments = dataplane.segments.iter().filter(|one| one.lan().is_none());
        let further = segments.clone().map(|one| (one.range.trunc(), one.ipv6));
        Some(Self {
            has_projects: dataplane.projects.is_some(),
            filter: dataplane.projects.clone().unwrap_or_default(),
            policies: dataplane.policies.clone(),
            bridges: std::iter::once(dataplane.bridge.clone()).chain(segments.map(|one| one.bridge())).collect(),
            gateway: dataplane.bridge.address,
            subnet: dataplane.bridge.subnet,
            networks: further.chain([(dataplane.range.trunc(), dataplane.ipv6)]).collect(),
            servers: dataplane.overlay.iter().flat_map(|overlay| overlay.remotes.iter()).map(|remote| remote.address).collect(),
        })
    }

    /// Returns the IPv6 counterpart of an address, if its network has IPv6.
    fn ipv6(&self, address: Ipv4Addr) -> Option<Ipv6Addr> {
        let (range, prefix) = self.networks.range(..=Ipv4Net::from(address)).next_back()?;
        prefix.filter(|_| range.contains(&address)).map(|own| own.address(address))
    }
}

/// The content of one table. The default value stands for no table.
#[derive(Default)]
struct Content {
    /// The commands that create the sets, chains and rules. If they change, the whole table is replaced.
    frame: String,
    /// The elements of each set and map.
    elements: BTreeMap<String, BTreeSet<String>>,
}

impl Content {
    fn insert(&mut self, set: &str, element: String) {
        self.elements.entry(set.to_owned()).or_default().insert(element);
    }

    /// Renders the commands that turn this table of a family into `new`.
    fn changes(mut self, family: &str, new: &Self) -> String {
        let mut out = String::new();
        if self.frame != new.frame {
            out = clear(family) + &new.frame;
            self.elements.clear();
        }
        let none = BTreeSet::new();
        for (verb, from, but) in [("delete", &self, new), ("add", new, &self)] {
            for (set, own) in &from.elements {
                let elements: Vec<_> = own.difference(but.elements.get(set).unwrap_or(&none)).map(String::as_str).collect();
                if !elements.is_empty() {
                    let _ = writeln!(out, "{verb} element {family} {TABLE} {set} {{ {} }}", elements.join(", "));
                }
            }
        }
        out
    }
}

/// Renders the commands that turn `old` into `new`.
pub fn changes(old: Option<&ProjectRules>, new: Option<&ProjectRules>) -> String {
    if old == new {
        return String::new();
    }
    let table = |family: &str,
                 projects: fn(&ProjectRules) -> Content,
                 [add_policies, add_groups]: [fn(&mut Content, &ProjectRules); 2]| {
        let render = |rules: &ProjectRules| {
            let mut content = if rules.has_projects { projects(rules) } else { Content::default() };
            if !rules.policies.pods.is_empty() {
                add_policies(&mut content, rules);
            }
            if !rules.policies.grouped.is_empty() {
                add_groups(&mut content, rules);
            }
            content
        };
        old.map(render).unwrap_or_default().changes(family, &new.map(render).unwrap_or_default())
    };
    table("inet", forward::render, [policies::add_forward, groups::add_forward])
        + &table("bridge", bridge::render, [policies::add_bridge, groups::add_bridge])
}

/// Renders the commands that delete the table of a family, whether or not it exists.
pub fn clear(family: &str) -> String {
    format!("add table {family} {TABLE}\ndelete table {family} {TABLE}\n")
}

/// Renders a transaction that needs the kernel features which only the firewall between projects requires.
pub fn probe() -> String {
    bridge::chains(Ipv4Addr::UNSPECIFIED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{InstanceId, network::isolation::LocalPod, project::ProjectId};

    /// Returns the rules of the server with 10.88.1.0/24, given the addresses of one project.
    fn rules(addresses: &[[u8; 4]]) -> ProjectRules {
        let (project, subnet) = (ProjectId::from_random([0, 0, 10]), "10.88.1.0/24".parse::<Ipv4Net>().unwrap());
        let mut filter = ProjectFilter::default();
        for (address, id) in addresses.iter().copied().map(Ipv4Addr::from).zip(1..) {
            filter.members.insert(address, project);
            if subnet.contains(&address) {
                filter.pods.insert(InstanceId(id), LocalPod { project, addresses: [address].into() });
            }
        }
        let networks = [("10.88.0.0/16".parse().unwrap(), Some(Prefix("fd00::/64".parse().unwrap())))].into();
        let (filter, policies, gateway) = (Arc::new(filter), PolicyFilter::default(), Ipv4Addr::new(10, 88, 1, 1));
        let bridges = vec![Bridge { name: "roost0".to_owned(), address: gateway, subnet }];
        ProjectRules { has_projects: true, filter, policies, bridges, gateway, subnet, networks, servers: Vec::new() }
    }

    /// Returns the rules of a server without projects, whose one pod accepts connections from these peers.
    fn with_policy(peers: &[[u8; 4]]) -> ProjectRules {
        use model::network::policies::{Permit, ResolvedPolicy, SelectedPod};
        let name = model::Name::parse("policy", "p").unwrap();
        let permit = Permit { instances: peers.iter().copied().map(Ipv4Addr::from).collect(), ..Permit::default() };
        let policy = Arc::new(ResolvedPolicy { ingress: Some([("0".to_owned(), permit)].into()), egress: None });
        let pod = SelectedPod { addresses: [Ipv4Addr::new(10, 88, 1, 2)].into(), policies: [name.clone()].into() };
        let policies =
            PolicyFilter { pods: [(InstanceId(1), pod)].into(), policies: [(name, policy)].into(), ..Default::default() };
        ProjectRules { has_projects: false, policies, ..rules(&[]) }
    }

    #[test]
    fn a_policy_limits_only_its_direction_and_a_further_peer_changes_only_elements() {
        let whole = changes(None, Some(&with_policy(&[])));
        assert!(whole.contains("incoming-ip { 10.88.1.2 }") && !whole.contains("outgoing-ip { 10"), "{whole}");
        assert!(whole.contains("gateways { 02:52:0a:58:01:02 : 02:52:0a:58:01:01 }") && !whole.contains("members"), "{whole}");
        let added =
            ["ip { 10.88.2.2 }", "ip6 { fd00::a58:202 }"].map(|end| format!("add element inet {TABLE} incoming-0-0-{end}\n"));
        assert_eq!(changes(Some(&with_policy(&[])), Some(&with_policy(&[[10, 88, 2, 2]]))), added.concat());
    }

    #[test]
    fn link_local_packets_of_a_selected_pod_are_dropped_before_any_permit() {
        let whole = changes(None, Some(&with_policy(&[])));
        let before = whole.split_once("jump incoming-policies").unwrap().0;
        assert!(before.contains("ip6 saddr fe80::/10 drop") && before.contains("ip6 daddr fe80::/10 drop"), "{whole}");
        assert!(whole.lines().any(|line| line.contains("incoming-ip6") && line.contains("fe80::5253:a58:102")), "{whole}");
    }

    #[test]
    fn a_further_member_of_an_isolation_group_changes_only_elements() {
        let with_groups = |remote: &[(u8, &str)]| {
            let own = (Ipv4Addr::new(10, 88, 1, 2), "a".to_owned());
            let all =
                remote.iter().map(|(host, group)| (Ipv4Addr::new(10, 88, 2, *host), (*group).to_owned())).chain([own.clone()]);
            let (grouped, groups) = ([(InstanceId(1), own.0)].into(), [(ProjectId::DEFAULT, all.collect())].into());
            ProjectRules { has_projects: false, policies: PolicyFilter { grouped, groups, ..Default::default() }, ..rules(&[]) }
        };
        let added = changes(Some(&with_groups(&[(2, "b")])), Some(&with_groups(&[(2, "b"), (3, "a"), (4, "c")])));
        assert!(added.lines().all(|line| line.starts_with("add element inet")), "{added}");
        assert!(added.contains("group-0-ip { 10.88.2.3 }") && added.contains("000000-ip { 10.88.2.3, 10.88.2.4 }"), "{added}");
    }

    #[test]
    fn tables_exist_only_where_they_are_needed() {
        assert_eq!(changes(None, None), "");
        assert!(!changes(None, Some(&rules(&[[10, 88, 2, 2]]))).contains("bridge"));
        assert_eq!(changes(Some(&rules(&[[10, 88, 1, 2]])), None), clear("inet") + &clear("bridge"));
    }

    #[test]
    fn a_further_pod_changes_only_elements() {
        let (one, two) = (rules(&[[10, 88, 1, 2]]), rules(&[[10, 88, 1, 2], [10, 88, 1, 3]]));
        let added = changes(Some(&one), Some(&two));
        assert!(added.lines().all(|line| line.starts_with("add element")) && !added.contains("10.88.1.2"), "{added}");
        for part in ["ip-of-00000a { 10.88.1.3 }", "ip6-of-00000a { fd00::a58:103 }", "macs-00000a { 02:52:0a:58:01:03 }"] {
            assert!(added.contains(part), "{added}");
        }
        assert_eq!(changes(Some(&two), Some(&one)), added.replace("add ", "delete "));
    }
}
