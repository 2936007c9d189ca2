//! The sandbox's underlay network: a bridge that acts as the switch in its own namespace, and a veth pair to each server.

pub mod faults;
pub mod offload;
pub mod relay;

use crate::{
    error::{Result, SandboxError},
    layout::{address, hardware_address},
    process::Process,
};
use nix::sched::{CloneFlags, setns};
use std::{
    fs::File,
    os::{fd::AsFd, unix::process::CommandExt},
    process::Command,
};

/// The name of the bridge that acts as the underlay's switch.
const BRIDGE: &str = "ul0";
/// The switch's own address. It is the source address of the pseudo server `outside`, and every server's default gateway.
const GATEWAY: &str = "10.200.0.254";
/// The last byte of [`GATEWAY`], which no server has as its index.
const GATEWAY_INDEX: u16 = 254;
/// The name of a server's interface on the underlay.
pub const UPLINK: &str = "eth0";

/// A network namespace that commands can be run in.
pub struct NetNamespace {
    namespace: File,
}

impl NetNamespace {
    /// Opens the network namespace of `process`.
    pub fn for_process(process: Process) -> Result<Self> {
        let path = format!("/proc/{}/ns/net", process.pid);
        let namespace = File::open(&path).map_err(SandboxError::io(format!("open {path}")))?;
        if process.is_alive() {
            return Ok(Self { namespace });
        }
        Err(SandboxError::Start { what: format!("process {}", process.pid), why: "it has ended".to_owned() })
    }

    /// Configures `command` to run in this namespace.
    pub fn enter(&self, command: &mut Command) -> Result<()> {
        let namespace = self.namespace.try_clone().map_err(SandboxError::io("copy a descriptor"))?;
        // SAFETY: setns(2) is one system call, and allowed between fork and exec.
        unsafe { command.pre_exec(move || setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).map_err(Into::into)) };
        Ok(())
    }

    /// Runs `work` in this namespace. It uses a new thread, because entering a network namespace affects only the calling thread.
    pub fn run_inside<T: Send>(&self, work: impl FnOnce() -> std::io::Result<T> + Send) -> Result<T> {
        let inside = || {
            setns(self.namespace.as_fd(), CloneFlags::CLONE_NEWNET)?;
            work()
        };
        let done = std::thread::scope(|scope| scope.spawn(inside).join());
        done.unwrap_or_else(|_| Err(std::io::Error::other("thread panicked")))
            .map_err(SandboxError::io("work in another network namespace"))
    }

    /// Runs `ip` in this namespace with space-separated arguments.
    pub fn ip(&self, words: &str) -> Result<()> {
        self.run("ip", words)
    }

    /// Runs `tc` in this namespace with space-separated arguments.
    pub fn tc(&self, words: &str) -> Result<()> {
        self.run("tc", words)
    }

    fn run(&self, program: &str, words: &str) -> Result<()> {
        let mut command = Command::new(program);
        command.args(words.split(' ')).env("LC_ALL", "C");
        self.enter(&mut command)?;
        let output = command.output().map_err(SandboxError::io(format!("run {program} (of Debian's iproute2)")))?;
        if output.status.success() {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
        Err(SandboxError::Tool { command: format!("{program} {words}"), stderr })
    }
}

/// Returns the name of the switch port for the server with this index.
pub fn port(index: u16) -> String {
    format!("p{index}")
}

/// Creates the switch's bridge. Multicast snooping is off, because it would drop traffic for groups that no server has joined
/// yet.
///
/// The bridge has a fixed MAC address. It would otherwise take the lowest one of its ports, and a server that comes or goes would
/// cut the others off from the gateway until their ARP entries expire.
pub fn create_switch(switch: &NetNamespace) -> Result<()> {
    switch.ip("link set lo up")?;
    switch
        .ip(&format!("link add {BRIDGE} address {} type bridge stp_state 0 mcast_snooping 0", hardware_address(GATEWAY_INDEX)))?;
    switch.ip(&format!("address add {GATEWAY}/24 dev {BRIDGE}"))?;
    switch.ip(&format!("link set {BRIDGE} up"))
}

/// Connects a server to the switch with a veth pair, and configures its address and default route.
pub fn connect(switch: &NetNamespace, server: Process, index: u16) -> Result<()> {
    let (port, mac) = (port(index), hardware_address(index));
    switch.ip(&format!("link add {port} type veth peer name {UPLINK} address {mac} netns {}", server.pid))?;
    plug(switch, &port)?;
    let inside = NetNamespace::for_process(server)?;
    inside.ip("link set lo up")?;
    inside.ip(&format!("address add {}/24 dev {UPLINK}", address(index)))?;
    inside.ip(&format!("link set {UPLINK} up"))?;
    inside.ip(&format!("route add default via {GATEWAY}"))
}

/// Attaches a link to the switch and sets it up.
pub fn plug(switch: &NetNamespace, link: &str) -> Result<()> {
    switch.ip(&format!("link set {link} master {BRIDGE} up"))
}
