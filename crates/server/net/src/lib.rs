//! The kernel networking of one server. Reconciles links, addresses, routes and firewall rules with a [`Dataplane`], and gives
//! each pod a network namespace with its links.
//!
//! The design follows flannel's VXLAN backend. Each server has a bridge with its own subnet, and a routed tunnel to every other
//! server. The tunnel's entries are static, so nothing is learnt or flooded. A published port is forwarded with `dnat` to a pod
//! on any server, and the client's address is preserved. The pod's server records the ingress server in the connection mark, and
//! routes replies back through it.
//!
//! *Invariant:* the crate changes only objects that belong to Roost: the tables `roost` and `roost-projects`; the links
//! `roost0`, `roost-vx`, `roost-wg`, `roost-v6`, `rv…`, `rw…`, `rx…`, `rn…`, `rt…` and `rb…`; routes and policy rules with
//! protocol number 82; and files in its own directory. It enables sysctls where needed (`net.ipv4.ip_forward`) and never disables
//! them. For IPv6 routes between servers, it adds two addresses with Roost's prefixes to the server's own interface.
//!
//! *Namespaces:* [`KernelNetwork::new`] opens its sockets in the calling thread's network namespace, and they stay there. `nft`,
//! `/proc/sys` and a pod's removal use the namespace of the calling thread, so always call from threads in that same namespace.

mod bgp;
mod build_network;
mod checksum;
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
pub mod relay;
pub mod wireguard;

pub use error::Error;
pub use firewall::rules::{Ruleset, render_changes, render_whole};
pub use pods::interfaces::host_link;
pub use ports::ServerPorts;
pub use probe::{connected_subnets, host_routes};

use base::sync::IgnorePoison as _;
use bgp::bird::Bird;
use error::Result;
use firewall::{conflicts, projects::ProjectRules, table::Table};
use kernel::{events::Events, netlink::Netlink};
use model::{
    InstanceId,
    network::dataplane::{Dataplane, PodLink, Segment},
    problem::{Problem, ProblemCode},
    spec::NetworkMode,
};
use optional_feature::{FeatureActions, OptionalFeature};
use pods::{Pods, namespace::ParentNamespace, redirects::Redirects};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

/// How long Roost waits before it rewrites its nftables rules after another program has changed any rules, in multiples of
/// [`Options::recheck_interval`]. A deleted table is restored at once.
const RULE_REWRITE_INTERVALS: u32 = 30;
/// After an external change, links and routes are rechecked with a delay. The delay grows by one [`Options::recheck_interval`]
/// for each group of this many pods and networks.
const ITEMS_PER_INTERVAL: u32 = 50;
/// Links and routes are rechecked after this many times [`Options::recheck_interval`], even if the kernel has reported no change.
const IDLE_RECHECK_INTERVALS: u32 = 60;
/// The file that exists once `br_netfilter` is loaded, and says whether bridged IPv4 packets pass the forward chains.
const BRIDGE_FILTER_SYSCTL: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

/// The configuration of a server's network driver.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory with one file for each pod's network namespace, such as `/run/roost/netns`. It is created if missing.
    pub netns_dir: PathBuf,
    /// The path of the `nft` program, from the nftables package.
    pub nft: PathBuf,
    /// The TCP ports of managers and agents, which pods may not reach on any server.
    pub control_ports: Vec<u16>,
    /// The minimum time between two checks of links and routes after another program has changed them. With zero, they are
    /// checked on every call of [`KernelNetwork::apply`], changed or not.
    pub recheck_interval: Duration,
    /// The WireGuard settings for encrypted networks.
    pub wireguard: wireguard::Options,
    /// The directory for the files of BIRD, the BGP daemon, such as `/run/roost/bird`.
    pub bird_dir: PathBuf,
    /// The program and leading arguments that run [`relay::main`]. Without them, the server has no public IPv6.
    pub relay_program: Vec<std::ffi::OsString>,
}

impl Options {
    /// Returns the agent's defaults: `nft` from `PATH`, the control ports closed to pods, and at most one recheck per second.
    ///
    /// `run_dir` must be a directory that is empty after a reboot, such as `/run/roost`.
    pub fn new(run_dir: &Path, wireguard: wireguard::Options) -> Self {
        Self {
            netns_dir: run_dir.join("netns"),
            bird_dir: run_dir.join("bird"),
            relay_program: Vec::new(),
            nft: "nft".into(),
            control_ports: vec![model::path::MANAGER_PORT, model::path::AGENT_PORT],
            recheck_interval: Duration::from_secs(1),
            wireguard,
        }
    }
}

/// The changes that one call of [`KernelNetwork::apply`] made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Applied {
    /// The number of changes to links, addresses, routes, neighbours and sysctls.
    pub links: usize,
    /// Whether any nftables rules were changed.
    pub rules: bool,
}

/// The network driver that configures one server's kernel.
pub struct KernelNetwork {
    options: Options,
    netlink: Netlink,
    events: Events,
    parent_ns: ParentNamespace,
    wireguard: wireguard::WireGuard,
    bird: Bird,
    slots: build_network::Slots,
    state: Mutex<State>,
    /// The desired links of each pod, remembered so that they can be repaired after another program changes them.
    links: Mutex<BTreeMap<InstanceId, PodLink>>,
    redirects: Mutex<Redirects>,
    /// Whether the store's port is closed to pods, according to the latest [`Dataplane`].
    closes_store_port: AtomicBool,
    /// The same for the web console's port.
    closes_console_port: AtomicBool,
    /// Whether the filter of a pod on a physical LAN may have been loaded with other control ports than the current ones.
    has_stale_lan_filters: AtomicBool,
    deletions: pods::deletions::Deletions,
}

struct State {
    table: Table,
    /// The desired network state (without published ports) that was last applied to links and routes, and the time of that check.
    links: Option<(Dataplane, Instant)>,
    /// Whether links or routes have changed since they were last checked.
    disturbed: bool,
    conflicts: Option<Conflicts>,
    /// The bridge's MTU at the last check.
    mtu: Option<u32>,
    /// This server's parts of the additional networks as last applied, and the time at which they were last checked against the
    /// kernel.
    segments: Option<(Vec<Segment>, Instant)>,
    encrypted: OptionalFeature,
    bgp: OptionalFeature,
    ipv6: OptionalFeature,
    relay: relay::Status,
    blocks_link_local: bool,
}

/// The conflicts with other firewalls, with the nftables change counter and the traffic for which they were found.
struct Conflicts {
    generation: u32,
    needs: Vec<conflicts::Need>,
    messages: Vec<String>,
}

impl KernelNetwork {
    /// Opens the driver's sockets in the calling thread's network namespace, without changing the network yet.
    pub fn new(options: Options) -> Result<Self> {
        let state = State {
            table: Table::open(options.nft.clone(), options.recheck_interval * RULE_REWRITE_INTERVALS)?,
            links: None,
            disturbed: false,
            conflicts: None,
            mtu: None,
            segments: None,
            encrypted: OptionalFeature::default(),
            bgp: OptionalFeature::default(),
            ipv6: OptionalFeature::default(),
            relay: relay::Status::default(),
            blocks_link_local: false,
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
            redirects: Mutex::default(),
            closes_store_port: AtomicBool::new(false),
            closes_console_port: AtomicBool::new(false),
            deletions: Default::default(),
            has_stale_lan_filters: AtomicBool::new(false),
        })
    }

    /// Reconciles the server's links, routes and firewall rules with the desired state `dataplane`, and returns what was changed.
    pub fn apply(&self, dataplane: &Dataplane) -> Result<Applied> {
        let mut state = self.state();
        state.blocks_link_local = dataplane.block_link_local;
        let closes_console = dataplane.exposed_console && !ports::publishes_console_port(dataplane);
        for (flag, closes) in [(&self.closes_store_port, dataplane.replicated_store), (&self.closes_console_port, closes_console)]
        {
            if flag.swap(closes, Ordering::SeqCst) != closes {
                self.has_stale_lan_filters.store(true, Ordering::SeqCst);
            }
        }
        let links = self.apply_links(&mut state, dataplane)?
            + self.apply_encrypted(&mut state, dataplane)
            + self.apply_bgp(&mut state, dataplane);
        let rules = state.table.ensure(Ruleset::new(dataplane, &self.control_ports()), ProjectRules::new(dataplane))?;
        state.table.forget_unanswered_attempts();
        if self.has_stale_lan_filters.swap(false, Ordering::SeqCst) {
            self.reload_lan_filters();
        }
        let _sockets = self.redirects().apply(dataplane, &self.options.netns_dir);
        Ok(Applied { links: links + self.apply_relay(&mut state, dataplane), rules })
    }

    /// Whether the kernel has everything that the firewall between projects needs.
    pub fn can_isolate_projects(&self) -> bool {
        firewall::table::can_isolate_projects(&self.options.nft)
    }

    /// Returns the TCP ports that pods may not reach on any server at present.
    fn control_ports(&self) -> Vec<u16> {
        let store = self.closes_store_port.load(Ordering::SeqCst).then_some(model::path::STORE_PORT);
        let console = self.closes_console_port.load(Ordering::SeqCst).then_some(model::path::CONSOLE_PORT);
        self.options.control_ports.iter().copied().chain(console).chain(store).collect()
    }

    /// Reloads the filters of the pods on a physical LAN. After a failure, the next call of [`Self::apply`] tries again.
    fn reload_lan_filters(&self) {
        let known = self.pod_links();
        for link in known.values().filter(|link| pods::is_on_lan(link)) {
            if let Err(error) = self.pods().ensure(link, Some(link)) {
                tracing::warn!(%error, pod = %link.id, "could not reload a pod's LAN filter");
                self.has_stale_lan_filters.store(true, Ordering::SeqCst);
            }
        }
    }

    fn apply_links(&self, state: &mut State, dataplane: &Dataplane) -> Result<usize> {
        let now = base::env::instant();
        let mut wanted = Dataplane { routes: Vec::new(), projects: None, redirects: BTreeMap::new(), ..dataplane.clone() };
        wanted.public_ipv6 = None;
        // Skip networks on a physical LAN, whose only interfaces on the server are those of their pods.
        wanted.segments.retain(|segment| segment.lan().is_none());
        state.disturbed |= self.events.take_changed() || self.has_lost_links();
        // Recheck less often on a server with many pods and networks, because every pod start also counts as a change.
        let size = u32::try_from(wanted.segments.len() + self.pod_links().len()).unwrap_or(u32::MAX);
        let pause = self.options.recheck_interval * (1 + size / ITEMS_PER_INTERVAL);
        let max_age = if state.disturbed { pause } else { self.options.recheck_interval * IDLE_RECHECK_INTERVALS };
        if state.links.as_ref().is_some_and(|(applied, at)| *applied == wanted && now.duration_since(*at) < max_age) {
            return Ok(0);
        }
        // A pod start may be waiting for this change. On a server with many pods and networks, apply only the change and leave
        // the full check to the next call.
        let is_hurried = |(applied, at): &&(Dataplane, Instant)| {
            size >= ITEMS_PER_INTERVAL
                && *applied != wanted
                && now.duration_since(*at) < pause + self.options.recheck_interval * IDLE_RECHECK_INTERVALS
        };
        let deferred = state.links.as_ref().filter(is_hurried).map(|(_, at)| *at);
        // Treat the state of the links as unknown until the changes have succeeded.
        (state.links, state.disturbed) = (None, deferred.is_some());
        // Without additional networks the cached list cannot go stale, so it needs no periodic recheck.
        let fresh =
            |(known, at): &(Vec<Segment>, Instant)| known.is_empty() || deferred.is_some() || now.duration_since(*at) < pause;
        let known = state.segments.take().filter(fresh);
        let segments = known.as_ref().map(|(segments, _)| &segments[..]);
        let changes = links::ensure(&self.netlink, &wanted, segments)? + if deferred.is_some() { 0 } else { self.repair_pods()? };
        state.segments = Some((wanted.segments.clone(), known.map_or(now, |(_, at)| at)));
        let mtu = self.netlink.link(&wanted.bridge.name)?.map(|link| link.mtu);
        if let Some(mtu) = mtu.filter(|_| state.mtu != mtu) {
            self.deletions.wait();
            self.pods().set_mtu(mtu)?;
        }
        state.mtu = mtu;
        let actions = FeatureActions { ensure: || ipv6::ensure(&self.netlink, &wanted), remove: || ipv6::clear(&self.netlink) };
        let changes = changes + state.ipv6.reconcile("IPv6", wanted.prefixes().next().is_some(), actions);
        state.links = Some((wanted, deferred.unwrap_or(now)));
        Ok(changes)
    }

    /// Repairs pod links that another program has removed or detached from their bridge, or whose bridge it removed. Returns the
    /// number of pods affected.
    fn repair_pods(&self) -> Result<usize> {
        let wanted = self.pod_links().clone();
        let loose = self.pods().find_broken(&wanted)?;
        for link in &loose {
            // Skip a pod whose link was removed or changed in the meantime.
            let known = self.pod_links();
            let repaired = if known.get(&link.id) == Some(link) { self.pods().ensure(link, None).map(drop) } else { Ok(()) };
            if let Err(error) = repaired {
                tracing::warn!(%error, pod = %link.id, "could not repair a pod's link");
            }
        }
        Ok(loose.len())
    }

    /// Returns whether a system container has removed one of its addresses. The server's own netlink events do not show that.
    fn has_lost_links(&self) -> bool {
        let delegated: Vec<PodLink> = self.pod_links().values().filter(|link| link.delegated).cloned().collect();
        delegated.iter().any(|link| self.pods().has_lost_link(link))
    }

    fn redirects(&self) -> MutexGuard<'_, Redirects> {
        self.redirects.lock().ignore_poison()
    }

    fn pod_links(&self) -> MutexGuard<'_, BTreeMap<InstanceId, PodLink>> {
        self.links.lock().ignore_poison()
    }

    /// Returns the problems that Roost cannot fix itself: missing kernel features, and chains of the host's firewall
    /// that drop by default. Roost's chains can drop packets, but cannot override a drop in another table.
    pub fn problems(&self) -> Vec<Problem> {
        let mut state = self.state();
        let found = self.firewall_conflicts(&mut state);
        let companions = [&state.encrypted, &state.bgp, &state.ipv6, &state.relay.feature].map(|one| one.problem.clone());
        let missing = state.table.problem().into_iter().chain(self.redirects().problem()).chain(companions.into_iter().flatten());
        missing.map(|text| Problem::new(ProblemCode::NetworkDegraded).with_detail(text)).chain(found).collect()
    }

    /// Returns the conflicts with other firewalls. Their rules are read again only after they or the networks have changed.
    fn firewall_conflicts(&self, state: &mut State) -> Vec<Problem> {
        let known = state.conflicts.take();
        let route = |to| Some(self.netlink.link_by_index(self.netlink.egress_link(to).ok()??).ok()??.name);
        let filters_bridges = std::fs::read_to_string(BRIDGE_FILTER_SYSCTL).is_ok_and(|value| value.trim() == "1");
        let needs = match &state.links {
            Some((dataplane, _)) => conflicts::needs(dataplane, filters_bridges, route),
            None => known.as_ref().map(|known| known.needs.clone()).unwrap_or_default(),
        };
        let generation = state.table.generation().ok();
        let known = known.filter(|known| generation == Some(known.generation) && known.needs == needs);
        let messages = match known.map_or_else(|| conflicts::find(&self.options.nft, &needs), |known| Ok(known.messages)) {
            Ok(messages) => messages,
            Err(error) => return vec![Problem::new(ProblemCode::NetworkDegraded).with_detail(error)],
        };
        state.conflicts = generation.map(|generation| Conflicts { generation, needs, messages: messages.clone() });
        messages.iter().map(|text| Problem::new(ProblemCode::HostFirewall).with_detail(text)).collect()
    }

    fn pods(&self) -> Pods<'_> {
        Pods {
            directory: &self.options.netns_dir,
            netlink: &self.netlink,
            parent_ns: &self.parent_ns,
            nft: &self.options.nft,
            control_ports: self.control_ports(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }
}

impl driver::Network for KernelNetwork {
    fn problems(&self) -> Vec<Problem> {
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
            // Forget the pod's links first, or a concurrent repair would restore the previous ones.
            self.pod_links().remove(&link.id);
        }
        let pods = self.pods();
        let made = match link.network {
            NetworkMode::Cluster | NetworkMode::Attached => pods.ensure(link, former.as_ref()),
            NetworkMode::None => pods.ensure_isolated(link),
            NetworkMode::Host => Ok(PathBuf::from(driver::network::OWN_NAMESPACE)),
        };
        if matches!(made, Err(Error::NoBridge(_))) {
            // The bridge was removed externally, so force a full check on the next call.
            self.state().links = None;
        }
        let path = made?;
        // Do not record a pod that has no links of its own, or a later repair would create a link for it.
        match link.network {
            NetworkMode::Cluster | NetworkMode::Attached => self.pod_links().insert(link.id, link.clone()),
            NetworkMode::None | NetworkMode::Host => self.pod_links().remove(&link.id),
        };
        if matches!(link.network, NetworkMode::Cluster | NetworkMode::Attached) {
            let _socket = self.redirects().add(link, &self.options.netns_dir);
        }
        // A concurrent reload of the filters has missed this pod, because it was not recorded yet.
        if pods.control_ports != self.control_ports() {
            self.has_stale_lan_filters.store(true, Ordering::SeqCst);
        }
        Ok(path)
    }

    fn remove_pod(&self, id: InstanceId) -> driver::Result<()> {
        self.redirects().remove(id);
        let former = self.pod_links().remove(&id);
        // Deleting a link waits for the kernel's RCU callbacks. On the shared socket, all other pods would wait too.
        let netlink = Netlink::open()?;
        // A link to a LAN must be gone before another server takes its address.
        if let Some(pod) = former.as_ref().filter(|pod| !pods::is_on_lan(pod)) {
            self.deletions.start(netlink, pod)?;
            return Ok(pods::namespace::remove(&self.pods().path(id))?);
        }
        Ok(Pods { netlink: &netlink, ..self.pods() }.remove(id, former.as_ref())?)
    }

    fn observe_pods(&self) -> driver::Result<Vec<InstanceId>> {
        self.deletions.wait();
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
        (state.encrypted, state.bgp, state.relay) = Default::default();
        self.pod_links().clear();
        *self.redirects() = Redirects::default();
        let (pods, links, rules) = (self.pods().clear(), links::clear(&self.netlink), state.table.clear());
        drop(state);
        let companions =
            self.close_encrypted().and(self.stop_bgp()).and(self.stop_relay()).and(ipv6::clear(&self.netlink)).map(drop);
        Ok(pods.and(self.clear_build_networks()).and(links).and(companions).and(rules)?)
    }
}
