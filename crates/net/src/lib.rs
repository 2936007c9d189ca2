//! The kernel's network of one server: links, addresses, routes and rules made equal to a [`Dataplane`], and a namespace with a link
//! for each pod.
//!
//! The shape is that of flannel's "host gateway over VXLAN": a bridge per server with the server's subnet, and a routed tunnel
//! to every other server with static entries, so that nothing is learnt and nothing is flooded. A published port is led to
//! a pod by `dnat`, on whichever server it is, with the client's own address kept: the server that runs the pod remembers
//! in the connection's mark through which server it came in, and sends the answers back that way.
//!
//! *Invariant:* touches only what bears our name: the tables `inet roost` and `bridge roost`, links `roost0`, `roost-vx`, `roost-wg`, `rv…`, `rw…`, `rx…`, `rn…`, `rt…`, `rb…`, routes and
//! policy rules with protocol number 82, files in its own directory. Settings are switched on where needed
//! (`net.ipv4.ip_forward`), never off. For IPv6 routes between servers, the server's own interface gets two addresses with our prefixes.
//!
//! *Namespaces:* sockets are opened by [`KernelNetwork::new`] in the calling thread's network namespace and stay there. `nft` and
//! `/proc/sys` follow the thread that calls: call from threads of that same namespace.

mod bgp;
mod build_network;
mod error;
mod firewall;
mod identifiers;
mod ipv6;
mod kernel;
mod links;
mod optional_feature;
mod pods;
mod ports;
mod probe;
pub mod wireguard;

pub use error::Error;
pub use firewall::rules::{Ruleset, render_changes, render_whole};
pub use pods::interfaces::host_link;
pub use ports::ServerPorts;
pub use probe::connected_subnets;

use api::{
    InstanceId,
    network::dataplane::{BRIDGE, Dataplane, PodLink, Segment},
    spec::NetworkMode,
};
use base::sync::IgnorePoison as _;
use bgp::bird::Bird;
use error::Result;
use firewall::table::Table;
use kernel::{events::Events, netlink::Netlink};
use optional_feature::{FeatureActions, OptionalFeature};
use pods::{Pods, namespace::ParentNamespace};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

/// Our rules are written anew after so many looks if others have changed rules meanwhile; at once if our table is not there any more.
const RULE_REWRITE_INTERVALS: u32 = 30;
/// For each so many pods and networks, links and routes that somebody has changed are looked at again one pause later.
const ITEMS_PER_INTERVAL: u32 = 50;
/// Links and routes that nobody has changed are looked at again after so many looks.
const IDLE_RECHECK_INTERVALS: u32 = 60;

/// How a server's network is driven.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where pods' namespaces are held, one file each: `/run/roost/netns`. Made if absent.
    pub netns_dir: PathBuf,
    /// The program that changes rules: `nft`, from the package nftables.
    pub nft: PathBuf,
    /// TCP ports of managers and agents, closed to pods on every server.
    pub control_ports: Vec<u16>,
    /// Links and routes that somebody has changed are looked at again after this long at the earliest. Zero: each time, changed or not.
    pub recheck_interval: Duration,
    /// How encrypted links are carried.
    pub wireguard: wireguard::Options,
    /// Files of the program that tells routes: `/run/roost/bird`.
    pub bird_dir: PathBuf,
}

impl Options {
    /// As the agent needs it: `nft` from the path, ports 7443 and 7444 closed, a look every second at most.
    ///
    /// `run_dir` is a directory that is empty after a start of the machine, as `/run/roost`.
    pub fn new(run_dir: &Path, wireguard: wireguard::Options) -> Self {
        Self {
            netns_dir: run_dir.join("netns"),
            bird_dir: run_dir.join("bird"),
            nft: "nft".into(),
            control_ports: vec![7443, 7444],
            recheck_interval: Duration::from_secs(1),
            wireguard,
        }
    }
}

/// What an `ensure` did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Applied {
    /// Changes to links, addresses, routes, neighbours and settings.
    pub links: usize,
    /// Rules were changed.
    pub rules: bool,
}

/// One server's network in the kernel.
pub struct KernelNetwork {
    options: Options,
    netlink: Netlink,
    events: Events,
    parent_ns: ParentNamespace,
    wireguard: wireguard::WireGuard,
    bird: Bird,
    slots: build_network::Slots,
    state: Mutex<State>,
    /// Links of pods as they were asked for, to be put right when somebody else has changed them.
    links: Mutex<BTreeMap<InstanceId, PodLink>>,
}

struct State {
    table: Table,
    /// The dataplane without its routes that links were last made equal to, and when.
    links: Option<(Dataplane, Instant)>,
    /// Somebody has changed something about links or routes since.
    disturbed: bool,
    /// What was in the way when the rules had this generation.
    problems: Option<(u32, Vec<String>)>,
    /// The bridge's MTU when we last looked.
    mtu: Option<u32>,
    /// Parts of further networks as they were made, and when all of them were last looked at.
    segments: Option<(Vec<Segment>, Instant)>,
    encrypted: OptionalFeature,
    bgp: OptionalFeature,
    ipv6: OptionalFeature,
}

impl KernelNetwork {
    /// Opens its sockets in the calling thread's network namespace. Changes nothing yet.
    pub fn new(options: Options) -> Result<Self> {
        let state = State {
            table: Table::open(options.nft.clone(), options.recheck_interval * RULE_REWRITE_INTERVALS)?,
            links: None,
            disturbed: false,
            problems: None,
            mtu: None,
            segments: None,
            encrypted: OptionalFeature::default(),
            bgp: OptionalFeature::default(),
            ipv6: OptionalFeature::default(),
        };
        Ok(Self {
            netlink: Netlink::open()?,
            events: Events::open()?,
            parent_ns: ParentNamespace::new()?,
            wireguard: wireguard::WireGuard::new(options.wireguard.clone())?,
            bird: Bird { directory: options.bird_dir.clone(), program: "bird".into() },
            options,
            slots: build_network::Slots::default(),
            state: Mutex::new(state),
            links: Mutex::default(),
        })
    }

    /// Makes the server's network equal to the value, and says what that took.
    pub fn apply(&self, dataplane: &Dataplane) -> Result<Applied> {
        let mut state = self.state();
        let links = self.apply_links(&mut state, dataplane)?
            + self.apply_encrypted(&mut state, dataplane)
            + self.apply_bgp(&mut state, dataplane);
        let rules = state.table.ensure(Ruleset::new(dataplane, &self.options.control_ports))?;
        Ok(Applied { links, rules })
    }

    fn apply_links(&self, state: &mut State, dataplane: &Dataplane) -> Result<usize> {
        let now = base::env::instant();
        let mut wanted = Dataplane { routes: Vec::new(), ..dataplane.clone() };
        // A LAN has no interfaces but those of its pods.
        wanted.segments.retain(|segment| segment.lan().is_none());
        state.disturbed |= self.events.take_changed() || self.has_lost_links();
        // The more there is to look at, the less often: each start of a pod is a change that somebody has made.
        let size = u32::try_from(wanted.segments.len() + self.pod_links().len()).unwrap_or(u32::MAX);
        let pause = self.options.recheck_interval * (1 + size / ITEMS_PER_INTERVAL);
        let max_age = if state.disturbed { pause } else { self.options.recheck_interval * IDLE_RECHECK_INTERVALS };
        if state.links.as_ref().is_some_and(|(applied, at)| *applied == wanted && now.duration_since(*at) < max_age) {
            return Ok(0);
        }
        // A start may wait for this change. Where there is much to look at, only the change is made, and the rest at the next look.
        let is_hurried = |(applied, at): &&(Dataplane, Instant)| {
            size >= ITEMS_PER_INTERVAL
                && *applied != wanted
                && now.duration_since(*at) < pause + self.options.recheck_interval * IDLE_RECHECK_INTERVALS
        };
        let deferred = state.links.as_ref().filter(is_hurried).map(|(_, at)| *at);
        // Unknown until it has worked.
        (state.links, state.disturbed) = (None, deferred.is_some());
        // None there, and none wanted, is known for as long as it stays so.
        let fresh =
            |(known, at): &(Vec<Segment>, Instant)| known.is_empty() || deferred.is_some() || now.duration_since(*at) < pause;
        let known = state.segments.take().filter(fresh);
        let segments = known.as_ref().map(|(segments, _)| &segments[..]);
        let changes = links::ensure(&self.netlink, &wanted, segments)? + if deferred.is_some() { 0 } else { self.repair_pods()? };
        state.segments = Some((wanted.segments.clone(), known.map_or(now, |(_, at)| at)));
        let mtu = self.netlink.link(&wanted.bridge.name)?.map(|link| link.mtu);
        if let Some(mtu) = mtu.filter(|_| state.mtu != mtu) {
            self.pods().set_mtu(mtu)?;
        }
        state.mtu = mtu;
        let actions = FeatureActions { ensure: || ipv6::ensure(&self.netlink, &wanted), remove: || ipv6::clear(&self.netlink) };
        let changes = changes + state.ipv6.reconcile("IPv6", wanted.prefixes().next().is_some(), actions);
        state.links = Some((wanted, deferred.unwrap_or(now)));
        Ok(changes)
    }

    /// Puts the pods' links back on their bridges where somebody else took them off, or removed either. Says how many.
    fn repair_pods(&self) -> Result<usize> {
        let wanted = self.pod_links().clone();
        let loose = self.pods().find_broken(&wanted)?;
        for link in &loose {
            // One that was removed or changed meanwhile is left alone.
            let known = self.pod_links();
            let repaired = if known.get(&link.id) == Some(link) { self.pods().ensure(link, None).map(drop) } else { Ok(()) };
            if let Err(error) = repaired {
                tracing::warn!(%error, pod = %link.id, "a link stays as somebody else has left it");
            }
        }
        Ok(loose.len())
    }

    /// Returns whether a system container has removed one of its addresses. The server's own netlink events do not show that.
    fn has_lost_links(&self) -> bool {
        let delegated: Vec<PodLink> = self.pod_links().values().filter(|link| link.delegated).cloned().collect();
        delegated.iter().any(|link| self.pods().has_lost_link(link))
    }

    fn pod_links(&self) -> MutexGuard<'_, BTreeMap<InstanceId, PodLink>> {
        self.links.lock().ignore_poison()
    }

    /// What stands in our way and is not ours to change, in sentences: what the kernel lacks, and chains of the host's firewall that drop
    /// by default. A chain of ours can drop, but cannot accept over another table's drop.
    pub fn problems(&self) -> Vec<String> {
        let mut state = self.state();
        let generation = state.table.generation().ok();
        let known = state.problems.take().filter(|(then, _)| generation == Some(*then)).map(|(_, problems)| problems);
        let found = || firewall::conflicts::find(&self.options.nft, BRIDGE, api::network::dataplane::VXLAN_PORT);
        let found = known.unwrap_or_else(|| found().unwrap_or_else(|error| vec![error.to_string()]));
        state.problems = generation.map(|generation| (generation, found.clone()));
        let companions =
            [&state.encrypted, &state.bgp, &state.ipv6].into_iter().filter_map(|companion| companion.problem.clone());
        state.table.problem().into_iter().chain(companions).chain(found).collect()
    }

    fn pods(&self) -> Pods<'_> {
        Pods {
            directory: &self.options.netns_dir,
            netlink: &self.netlink,
            parent_ns: &self.parent_ns,
            nft: &self.options.nft,
            control_ports: &self.options.control_ports,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }
}

impl driver::Network for KernelNetwork {
    fn problems(&self) -> Vec<String> {
        Self::problems(self)
    }

    fn ensure(&self, dataplane: &Dataplane) -> driver::Result<()> {
        let applied = self.apply(dataplane)?;
        tracing::debug!(?applied, "network is as it should be");
        Ok(())
    }

    fn ensure_pod(&self, link: &PodLink) -> driver::Result<PathBuf> {
        let former = self.pod_links().get(&link.id).cloned();
        if former.as_ref().is_some_and(|former| former != link) {
            // A repair at the same time would bring the former links back.
            self.pod_links().remove(&link.id);
        }
        let made = match link.network {
            NetworkMode::Cluster | NetworkMode::Attached => self.pods().ensure(link, former.as_ref()),
            NetworkMode::None => self.pods().ensure_isolated(link),
            NetworkMode::Host => Ok(PathBuf::from(driver::network::OWN_NAMESPACE)),
        };
        if matches!(made, Err(Error::NoBridge(_))) {
            // Somebody removed it: look at everything next time.
            self.state().links = None;
        }
        let path = made?;
        // What has no link by itself must not be given one when links are repaired.
        match link.network {
            NetworkMode::Cluster | NetworkMode::Attached => self.pod_links().insert(link.id, link.clone()),
            NetworkMode::None | NetworkMode::Host => self.pod_links().remove(&link.id),
        };
        Ok(path)
    }

    fn remove_pod(&self, id: InstanceId) -> driver::Result<()> {
        let former = self.pod_links().remove(&id);
        Ok(self.pods().remove(id, former.as_ref())?)
    }

    fn observe_pods(&self) -> driver::Result<Vec<InstanceId>> {
        Ok(self.pods().observe()?.into_iter().collect())
    }

    fn connections(&self, id: InstanceId) -> driver::Result<u32> {
        Ok(self.pods().connections(id)?)
    }

    fn traffic(&self, id: InstanceId) -> driver::Result<(u64, u64)> {
        let known = self.pod_links().get(&id).cloned();
        Ok(self.pods().traffic(id, known.as_ref())?)
    }

    fn clear(&self) -> driver::Result<()> {
        let mut state = self.state();
        (state.links, state.mtu, state.segments) = (None, None, None);
        (state.encrypted, state.bgp) = (OptionalFeature::default(), OptionalFeature::default());
        self.pod_links().clear();
        let (pods, links, rules) = (self.pods().clear(), links::clear(&self.netlink), state.table.clear());
        drop(state);
        let companions = self.close_encrypted().and(self.stop_bgp()).and(ipv6::clear(&self.netlink)).map(drop);
        Ok(pods.and(self.clear_build_networks()).and(links).and(companions).and(rules)?)
    }
}
