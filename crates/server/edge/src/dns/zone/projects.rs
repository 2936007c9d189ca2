//! Translates between the names that a project's clients use and the keys of the name table, which are stored names.

use super::Zone;
use model::{
    network::isolation::DnsClients,
    project::{DEFAULT, ProjectId, local_name},
};
use std::{borrow::Cow, net::IpAddr};

/// The end of `NAME.PROJECT.svc`.
const QUALIFIED_SUFFIX: &str = ".svc";

impl Zone {
    pub(super) fn clients(&self) -> Option<&DnsClients> {
        self.names.as_ref()?.clients.as_deref()
    }

    /// Returns the project of the client at an address.
    pub fn project_of(&self, client: IpAddr) -> ProjectId {
        match (self.clients(), client.to_canonical()) {
            (Some(clients), IpAddr::V4(address)) => clients.project_of(address),
            _ => ProjectId::DEFAULT,
        }
    }

    fn own_project(&self) -> ProjectId {
        self.project_of(self.client.into())
    }

    pub(super) fn may_resolve(&self, project: ProjectId) -> bool {
        self.clients().is_none_or(|clients| clients.may_resolve(self.client, project))
    }

    pub(super) fn project_named(&self, name: &str) -> Option<ProjectId> {
        if name == DEFAULT {
            return Some(ProjectId::DEFAULT);
        }
        self.clients()?.projects.iter().find(|(_, own)| own.name == name).map(|(id, _)| *id)
    }

    /// Returns the key of a name without the cluster's domain, or `None` if the client may not resolve it.
    pub(super) fn stored_key<'a>(&self, name: &'a str) -> Option<Cow<'a, str>> {
        let (name, project) = match name.strip_suffix(QUALIFIED_SUFFIX).and_then(|rest| rest.rsplit_once('.')) {
            Some((name, project)) => (name, self.project_named(project)?),
            None => (name, self.own_project()),
        };
        let (first, last) = name.rsplit_once('.').unwrap_or(("", name));
        let stored = ProjectId::of(last);
        if !stored.is_default() || project.is_default() {
            return self.may_resolve(stored).then_some(Cow::Borrowed(name));
        }
        let prefix = project.prefix();
        let key = match first {
            "" => format!("{prefix}{last}"),
            "tasks" => format!("tasks.{prefix}{last}"),
            _ => format!("{prefix}{first}.{prefix}{last}"),
        };
        self.may_resolve(project).then_some(Cow::Owned(key))
    }

    /// Returns the key of an external host name. A project's host names apply only to its own clients.
    pub(super) fn host_key<'a>(&self, name: &'a str) -> Option<Cow<'a, str>> {
        let own = self.own_project();
        ProjectId::DEFAULT
            .owns(name)
            .then(|| if own.is_default() { Cow::Borrowed(name) } else { Cow::Owned(own.prefix() + name) })
    }

    /// Returns the name under which the client resolves a key.
    pub fn name_for_client(&self, key: &str) -> String {
        let project = ProjectId::of(key.rsplit('.').next().unwrap_or_default());
        let local = key.split('.').map(local_name).collect::<Vec<_>>().join(".");
        if project == self.own_project() {
            return local;
        }
        let known = self.clients().and_then(|clients| clients.projects.get(&project)).filter(|own| !own.name.is_empty());
        known.map_or_else(|| key.to_owned(), |own| format!("{local}.{}{QUALIFIED_SUFFIX}", own.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::zone::{Content, ZoneLookup};
    use model::{assignment::NameTable, network::isolation::ProjectNetwork, project::InboundRule};
    use std::{net::Ipv4Addr, sync::Arc};

    const SERVER: Ipv4Addr = Ipv4Addr::new(10, 88, 1, 1);
    const SHOP: Ipv4Addr = Ipv4Addr::new(10, 88, 1, 2);
    const BLOG: Ipv4Addr = Ipv4Addr::new(10, 88, 1, 3);
    const PLAIN: Ipv4Addr = Ipv4Addr::new(10, 88, 1, 4);
    const PROXY: Ipv4Addr = Ipv4Addr::new(10, 88, 1, 5);

    /// Returns a client's view of a cluster in which `shop` admits `blog` and a shared web server.
    fn zone(client: Ipv4Addr) -> Arc<Zone> {
        let [shop, blog] = [1, 2].map(|number| ProjectId::from_random([0, 0, number]));
        let named = |name: &str| ProjectNetwork { name: name.to_owned(), ..Default::default() };
        let inbound = vec![InboundRule { from: blog, port: Some(80), protocol: Default::default() }];
        let mut clients = DnsClients { pods: [(SHOP, shop), (BLOG, blog)].into(), server: vec![SERVER], ..Default::default() };
        clients.projects.insert(shop, ProjectNetwork { inbound, proxies: [PROXY].into(), ..named("shop") });
        clients.projects.insert(blog, named("blog"));
        let mut table = NameTable { clients: Some(Arc::new(clients)), ..NameTable::default() };
        table.names.insert("0p000001--web".to_owned(), vec![SHOP]);
        table.hosts.insert("0p000001--a.example".to_owned(), vec![SERVER]);
        Arc::new(Zone::new("internal", "10.88.0.0/16".parse().unwrap()).with_names(Arc::new(table))).for_client(client.into())
    }

    #[test]
    fn a_name_leaves_its_project_only_by_a_rule() {
        let web = Some("0p000001--web");
        for (client, name, key) in [
            (SHOP, "web", web),
            (SHOP, "tasks.web", Some("tasks.0p000001--web")),
            (SHOP, "web-1.web", Some("0p000001--web-1.0p000001--web")),
            (SHOP, "web.blog.svc", None),
            (SHOP, "web.default.svc", None),
            (SHOP, "0p000002--web.shop.svc", None),
            (BLOG, "web.shop.svc", web),
            (PLAIN, "web", Some("web")),
            (PLAIN, "svc-1.svc", Some("svc-1.svc")),
            (PLAIN, "web.shop.svc", None),
            (PLAIN, "tasks.0p000001--web", None),
            (PROXY, "0p000001--web", web),
            (SERVER, "web.shop.svc", web),
        ] {
            assert_eq!(zone(client).stored_key(name).as_deref(), key, "{name} for {client}");
        }
    }

    #[test]
    fn reverse_lookups_and_host_names_stay_in_their_project() {
        assert_eq!(zone(SHOP).find_address(SHOP), ZoneLookup::Known(Content::Pointer("0p000001--web")));
        assert_eq!(zone(PLAIN).find_address(SHOP), ZoneLookup::Unknown);
        assert_eq!([SHOP, BLOG].map(|client| zone(client).name_for_client("0p000001--web")), ["web", "web.shop.svc"]);
        assert_ne!(zone(SHOP).find_host("a.example"), ZoneLookup::Elsewhere);
        for name in ["a.example", "0p000001--a.example"] {
            assert_eq!(zone(PLAIN).find_host(name), ZoneLookup::Elsewhere);
        }
    }
}
