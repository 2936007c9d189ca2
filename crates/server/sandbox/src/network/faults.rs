//! Injects faults into a server's network link: cuts it, slows it down or heals it. Each fault replaces the previous one.

use crate::{
    RELAY_COMMAND, daemon,
    error::{Result, SandboxError},
    lifecycle::{
        create::{Sandbox, open_log},
        power::delete_link,
    },
    network::{
        self, NetNamespace, UPLINK, offload, port,
        relay::{QUEUE_MAX, Settings},
    },
    process::Process,
    state::{Link, Server, State},
};
use std::{process::Command, time::Duration};

/// The timeout for a killed relay, the process that emulates a slow link, to exit.
const RELAY_KILL_TIMEOUT: Duration = Duration::from_secs(5);

impl Sandbox {
    /// Disconnects a server from the switch.
    pub fn cut_link(&self, server: &str) -> Result<()> {
        self.change_link(server, |switch, server| {
            switch.ip(&format!("link set {} down", port(server.index)))?;
            Ok(Link::Cut)
        })
    }

    /// Removes any fault from a server's link.
    pub fn heal_link(&self, server: &str) -> Result<()> {
        self.change_link(server, |_, _| Ok(Link::Whole))
    }

    /// Adds latency and packet loss to a server's link. `delay` is added to a round trip, half in each direction. `loss_percent`
    /// applies to each direction, so a round trip is lost nearly twice as often. This uses the kernel's netem if available, and
    /// otherwise a relay process whose random seed is logged.
    pub fn slow_link(&self, server: &str, delay: Duration, loss_percent: f32) -> Result<()> {
        if !(0.0..=100.0).contains(&loss_percent) {
            return Err(SandboxError::Loss(loss_percent));
        }
        // Convert the percentage to parts per million.
        let loss = (loss_percent * 10_000.0).round() as u32;
        self.change_link(server, |switch, server| {
            let inside = NetNamespace::for_process(server.running()?)?;
            let slowed = netem(switch, &port(server.index), delay / 2, loss);
            let relay = match slowed.and_then(|()| netem(&inside, UPLINK, delay / 2, loss)) {
                Ok(()) => None,
                Err(error) => {
                    tracing::debug!(%error, "no netem: using our own relay");
                    Some(self.insert_relay(switch, &inside, server, Settings::new(delay / 2, loss, base::env::seed()))?)
                }
            };
            Ok(Link::Slow { delay: u64::try_from(delay.as_micros()).unwrap_or(u64::MAX), loss, relay })
        })
    }

    /// Removes any fault from a server's link, applies `change` to the link and saves its new state. If `change` fails, the link
    /// is left without faults.
    fn change_link(&self, server: &str, change: impl FnOnce(&NetNamespace, &Server) -> Result<Link>) -> Result<()> {
        let _lock = self.layout.lock()?;
        let mut state = State::load(&self.layout)?;
        let server = state.server(&self.layout, server)?.clone();
        server.running()?;
        let (_, switch) = self.switch(&state)?;
        self.reset_link(&switch, &server)?;
        state.change(server.index, |server| server.link = Link::Whole);
        state.save(&self.layout)?;
        let changed = change(&switch, &server);
        let link = match changed {
            Ok(link) => link,
            Err(error) => {
                self.reset_link(&switch, &server)?;
                return Err(error);
            }
        };
        state.change(server.index, |server| server.link = link);
        state.save(&self.layout)
    }

    /// Removes every fault from a server's link and reconnects it to the switch.
    fn reset_link(&self, switch: &NetNamespace, server: &Server) -> Result<()> {
        self.remove_relay(switch, server)?;
        let (inside, port) = (NetNamespace::for_process(server.running()?)?, port(server.index));
        // Ignore errors: there is no qdisc to delete unless netem was in use.
        let _ = switch.tc(&format!("qdisc delete dev {port} root"));
        let _ = inside.tc(&format!("qdisc delete dev {UPLINK} root netem"));
        offload::set(&inside, UPLINK, true)?;
        switch.ip(&format!("link set {port} arp on promisc off"))?;
        network::plug(switch, &port)
    }

    /// Inserts a relay process between the server's port and the switch. The relay copies frames between the port and `r<N>`, a
    /// new veth whose peer `q<N>` is plugged into the switch.
    fn insert_relay(&self, switch: &NetNamespace, inside: &NetNamespace, server: &Server, settings: Settings) -> Result<Process> {
        let (port, near, far) = (port(server.index), near_leg(server), far_leg(server));
        switch.ip(&format!("link add {near} type veth peer name {far}"))?;
        // Disable ARP, so that the switch's namespace does not answer frames that only pass through.
        switch.ip(&format!("link set {port} nomaster arp off promisc on"))?;
        switch.ip(&format!("link set {near} arp off promisc on up"))?;
        offload::set(inside, UPLINK, false)?;
        offload::set(switch, &far, false)?;
        network::plug(switch, &far)?;
        tracing::info!(server = server.name, seed = settings.seed, ?settings, "relay");
        let mut command = Command::new(&self.binary);
        command.arg(RELAY_COMMAND).args([&port, &near]).args(settings.to_args());
        daemon::join_cgroups(&mut command, &self.switch_groups()?)?;
        switch.enter(&mut command)?;
        let log = open_log(&self.layout.server(&server.name).join("relay.log"))?;
        let ready = daemon::start(&format!("the relay of {}", server.name), command, log)?.wait_until_ready()?;
        let process = ready.process;
        ready.resume().map(|()| process)
    }

    /// Removes the relay process that emulates a slow link, if there is one. The server's port then stays detached from the
    /// underlay's bridge.
    pub(crate) fn remove_relay(&self, switch: &NetNamespace, server: &Server) -> Result<()> {
        if let Link::Slow { relay: Some(relay), .. } = server.link {
            relay.kill(RELAY_KILL_TIMEOUT)?;
        }
        delete_link(switch, &near_leg(server))
    }
}

fn near_leg(server: &Server) -> String {
    format!("r{}", server.index)
}

fn far_leg(server: &Server) -> String {
    format!("q{}", server.index)
}

/// Adds delay and loss to one end of a link with the kernel's netem qdisc.
fn netem(end: &NetNamespace, link: &str, each_way: Duration, loss: u32) -> Result<()> {
    end.tc(&netem_args(link, each_way, loss))
}

fn netem_args(link: &str, each_way: Duration, loss: u32) -> String {
    let percent = f64::from(loss) / 10_000.0;
    format!("qdisc add dev {link} root netem limit {QUEUE_MAX} delay {}us loss {percent}%", each_way.as_micros())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn netem_takes_half_the_delay_at_each_end() {
        let words = netem_args("p1", Duration::from_millis(200) / 2, 55_000);
        assert_eq!(words, "qdisc add dev p1 root netem limit 16384 delay 100000us loss 5.5%");
    }
}
