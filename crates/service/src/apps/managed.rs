//! The managed services of an app: its site on a web server, and its database. They are written in the app's own commit.

use crate::records::stage_upsert;
use api::{
    ClusterState, Error, Name, Result,
    cluster::app::AppRecord,
    object::{ObjectKind, ObjectRef},
    primitives::name::database_volume,
    project::ProjectId,
    resource::{
        Acme, Db, Kind, Secret, Tls, Webserver,
        db::{Account, Engine},
    },
    spec::{ContainerSpec, ImageRef, Protocol, PublishedPort},
};
use base64::Engine as _;
use catalogue::{Address, ConfiguredPart, UrlPart};
use cluster::{Cluster, Transaction};
use std::collections::BTreeMap;

/// The managed services that an app has in addition to plain containers.
#[derive(Default)]
pub struct Managed {
    pub site: Option<Site>,
    /// The managed databases, by the name of the container that each replaces. Each runs on the server chosen for that container.
    pub databases: BTreeMap<Name, Db>,
}

/// The web site through which a web server routes requests to an app.
pub struct Site {
    pub project: ProjectId,
    pub host: String,
    pub backend: String,
    pub https: bool,
    pub acme: Option<Acme>,
    /// The image for a new web server, if none existed.
    pub image: Option<String>,
}

fn secret(value: impl AsRef<[u8]>) -> Secret {
    Secret { value: Some(base64::engine::general_purpose::STANDARD.encode(value)), sealed: None }
}

const fn port(port: u16) -> PublishedPort {
    PublishedPort { host: port, container: port, count: 1, protocol: Protocol::Tcp, address: None }
}

/// Returns the web server that has a site for `host`, or else the first that publishes port 80.
pub fn webserver<'a>(state: &'a ClusterState, project: ProjectId, host: &str) -> Option<(&'a Name, &'a Webserver)> {
    let usable = admit::sites::candidates(state, project, host);
    let has = usable.iter().copied().find(|(_, own)| own.sites.contains_key(host));
    has.or_else(|| usable.iter().copied().find(|(name, own)| name.project() != project || own.publish.contains(&port(80))))
}

/// Converts one of an app's containers (parts) to a managed database, and records the database's volume in the part.
///
/// Returns `None` for parts that use the engine's upstream image, and for parts whose data predates managed databases. Those stay
/// plain containers, because their data has a different layout.
pub fn database(state: &ClusterState, one: &mut ConfiguredPart, before: Option<&AppRecord>) -> Option<Db> {
    let serves = one.part.app.provider.as_ref().filter(|_| one.part.serves.is_some() && one.part.packages)?;
    let engine = [Engine::Mysql, Engine::Postgresql].into_iter().find(|engine| engine.as_str() == serves.engine.as_str())?;
    let volume = database_volume(&one.part.container);
    if before
        .iter()
        .flat_map(|record| &record.parts)
        .any(|part| part.container == one.part.container && !part.volumes.contains_key(&volume))
    {
        return None;
    }
    let told = |setting: &Option<String>| one.instance.env.get(setting.as_ref()?).cloned();
    let account =
        Account { databases: [told(&serves.database)?].into(), password: secret(told(&serves.password)?), unseen: false };
    let db = Db {
        engine,
        server: state.servers.keys().next()?.clone(),
        replica: None,
        image: ImageRef { name: one.part.image(), digest: None },
        // Allow the cluster's whole address range, because the app may be recreated on any server.
        allow: vec![state.cluster.as_ref()?.range],
        clients: Vec::new(),
        databases: account.databases.clone(),
        users: [(told(&serves.user)?, account)].into(),
        replication: secret(hex::encode(base::env::random_bytes::<16>())),
        publish: Vec::new(),
        stopped: false,
        settings: Default::default(),
        limits: Default::default(),
        tls: Default::default(),
        upgrades: Default::default(),
        history: Default::default(),
    };
    one.record.volumes = [(volume, api::resource::db::DATA.to_owned())].into();
    Some(db)
}

impl Managed {
    /// Stages one of an app's containers, as a managed database or a plain container. Returns the staged object.
    pub fn stage_part(&self, txn: &mut Transaction, cluster: &Cluster, spec: &ContainerSpec) -> Result<ObjectRef> {
        let Some(db) = self.databases.get(&spec.name) else {
            txn.put(spec)?;
            return Ok(ObjectRef::new(ObjectKind::Container, &spec.name));
        };
        let db = Db { server: spec.server.clone().unwrap_or(db.server.clone()), ..db.clone() };
        stage_upsert(txn, cluster, &spec.name, db.into())?;
        Ok(ObjectRef::new(Kind::Db, &spec.name))
    }
}

impl Site {
    /// Adds the site to a web server. A new web server goes to the first server with free ports, preferring `here`.
    pub fn stage_publish(&self, txn: &mut Transaction, cluster: &Cluster, here: Option<&Name>) -> Result<()> {
        let state = &txn.state();
        if let Some((name, own)) = webserver(state, self.project, &self.host) {
            return stage_upsert(txn, cluster, name, self.add_to_webserver(name, own.clone())?.into());
        }
        let gone = || Error::conflict("the web server was deleted meanwhile").hint("repeat the command");
        let image = ImageRef { name: self.image.clone().ok_or_else(gone)?, digest: None };
        let mut names =
            (1..=u16::MAX).filter_map(|number| format!("{}nginx{number}", self.project.prefix()).parse::<Name>().ok());
        let name = names.find(|name| admit::container::check_name_available(state, name).is_ok()).ok_or_else(gone)?;
        let mut on = |server: &Name, ports: &[u16]| {
            let publish = ports.iter().copied().map(port).collect();
            let new = Webserver {
                server: server.clone(),
                servers: Vec::new(),
                vip: None,
                image: image.clone(),
                publish,
                sites: BTreeMap::new(),
                trusted_proxies: Vec::new(),
                quiet: false,
            };
            stage_upsert(txn, cluster, &name, self.add_to_webserver(&name, new)?.into())
        };
        let mut tries =
            here.into_iter().chain(state.servers.keys()).map(|server| on(server, &[80, 443]).or_else(|_| on(server, &[80])));
        tries.next().ok_or_else(gone)?.or_else(|first| tries.flatten().next().ok_or(first))
    }

    fn add_to_webserver(&self, name: &Name, mut own: Webserver) -> Result<Webserver> {
        let Self { host, backend, .. } = self;
        let site = own.sites.entry(host.clone()).or_default();
        if !site.backend.is_empty() && site.backend != *backend {
            return Err(Error::conflict(format!("{name} has {host} already, at {}", site.backend))
                .hint(format!("remove it first: roost site delete {name} {host}")));
        }
        site.project = admit::sites::tenant(name, self.project);
        (site.backend, site.acme) = (backend.clone(), self.acme.clone().or(site.acme.take()));
        if self.https && site.tls.is_none() && site.acme.is_none() {
            let (certificate, key) = wire::certificates::site::self_signed(host)?;
            site.tls = Some(Tls { certificate: certificate.into(), key: secret(key) });
        }
        if self.https && name.project() == self.project && !own.publish.contains(&port(443)) {
            own.publish.push(port(443));
        }
        Ok(own)
    }
}

/// Returns the host name of an installed app's address, which is empty if it has none.
pub fn host_of(record: &AppRecord) -> String {
    record.url.as_deref().and_then(Address::parse).map(|address| address.part(UrlPart::Host)).unwrap_or_default()
}

/// Stages the removal of a deleted app's site. The web server stays for other sites.
pub fn stage_unpublish(txn: &mut Transaction, cluster: &Cluster, record: &AppRecord) -> Result<()> {
    let (state, host) = (txn.state(), host_of(record));
    let Some((name, own)) = webserver(&state, record.name.project(), &host) else { return Ok(()) };
    let mut own = own.clone();
    match own.sites.remove(&host) {
        Some(site) if site.backend.starts_with(&format!("{}.app:", record.name)) && site.paths.is_empty() => {
            stage_upsert(txn, cluster, name, own.into())
        }
        _ => Ok(()),
    }
}
