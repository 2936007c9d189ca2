//! The kernel's network.

use crate::Result;
use api::{
    InstanceId,
    network::{
        connectivity::{ConnectivityProbe, Outcome},
        dataplane::{Dataplane, PodLink},
        mesh::{OwnKeys, Rotation},
        wireguard::PublicKey,
    },
    report::HeldPort,
    spec::Protocol,
};
use std::{collections::BTreeSet, path::PathBuf};

/// The server's own network namespace, as whoever is started in it sees it.
pub const OWN_NAMESPACE: &str = "/proc/self/ns/net";

/// Makes one server's network equal to a value.
pub trait Network: Send + Sync {
    /// Makes bridge, tunnel, neighbours, routes and rules equal to the value: one transaction for rules, and only what
    /// differs elsewhere. Touches nothing that does not bear our name.
    fn ensure(&self, dataplane: &Dataplane) -> Result<()>;

    /// Makes a pod's namespace and link, or finds them as they should be. Constant work, whatever else is there. One without a network has
    /// a namespace and no link, one in the server's network has neither, and gets [`OWN_NAMESPACE`].
    fn ensure_pod(&self, link: &PodLink) -> Result<PathBuf>;

    /// Removes a pod's namespace and link. Nothing there is fine.
    fn remove_pod(&self, id: InstanceId) -> Result<()>;

    /// Pods that have a namespace or link here.
    fn observe_pods(&self) -> Result<Vec<InstanceId>>;

    /// TCP connections to the pod that are established, from its own namespace: what a drain waits for.
    fn connections(&self, id: InstanceId) -> Result<u32>;

    /// Bytes received and sent by the pod.
    fn traffic(&self, id: InstanceId) -> Result<(u64, u64)>;

    /// What outside our rules keeps pods from being reached, a sentence each: another table that drops forwarded packets.
    fn problems(&self) -> Vec<String>;

    /// Removes everything of ours.
    fn clear(&self) -> Result<()>;
}

/// Ports of the server itself, which its programs and what is published share.
pub trait Ports: Send + Sync {
    /// Keeps these ports from the server's programs, and lets go of all others. Says which of them somebody has already: where one is
    /// led to pods, its program would hear nothing any more.
    fn reserve(&self, wanted: &BTreeSet<(u16, Protocol)>) -> Vec<HeldPort>;

    /// Every port that a program of the server has now.
    fn held(&self) -> Vec<HeldPort>;

    /// Counts the TCP connections to the ports that a process or its descendants listen on. A pod in the server's network drains by it.
    fn connections(&self, pid: u32) -> u32;
}

/// Finds out whether packets arrive.
pub trait Reach: Send + Sync {
    /// Tries it, for two seconds at most.
    fn attempt(&self, attempt: &ConnectivityProbe) -> Outcome;
}

/// The server's WireGuard keys. Private keys stay behind this trait.
pub trait LinkKeys: Send + Sync {
    /// The public key in use. The pair is made if there is none.
    fn current(&self) -> Result<PublicKey>;

    /// Does this server's part of a rotation, however often it is called: makes the new key, and switches to it once it is accepted. The
    /// interface has the key after the next [`Network::ensure`].
    fn rotate(&self, rotation: &Rotation) -> Result<OwnKeys>;
}
