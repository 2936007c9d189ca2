//! User-space WireGuard for kernels that lack it: `roost wireguard <link> <socket>`.
//!
//! Like a pod's shim, the process runs detached, so stopping or upgrading the agent interrupts no traffic. It gets all its
//! configuration through its socket, so a killed process is simply restarted and configured again. The TUN device outlives the
//! process. Its addresses and routes stay, and packets sent meanwhile are lost instead of taking an unencrypted route.
//!
//! One thread moves packets in both directions. The main cost is each packet's path through the kernel, not the cipher. The
//! process therefore exchanges large offloaded packets with the TUN device, and sends and receives datagrams in batches (`gso`,
//! `coalesce`, `outbox`, `udp`).

mod allowed_ips;
mod coalesce;
mod control;
mod gso;
mod outbox;
mod peers;
#[cfg(test)]
mod tests;
mod tun;
mod udp;

use super::{
    keys::PrivateKey,
    state::{LinkState, LinkUpdate, Request, Response},
};
use crate::error::{Error, Result};
use boringtun::noise::TunnResult;
use coalesce::Merger;
use control::{Calls, Control};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use outbox::Outbox;
use peers::Peers;
use std::{
    ffi::OsString,
    net::{IpAddr, SocketAddr},
    os::fd::AsFd as _,
    path::Path,
    process::ExitCode,
    time::Duration,
};
use tun::Tun;
use udp::{Inbox, Udp};

/// The interval for checking the session timers, which count in seconds.
const TIMER_INTERVAL: Duration = Duration::from_millis(250);
/// The message type of a cookie reply, which asks the sender to prove its address.
const COOKIE: u8 = 3;
/// The number of reads in one direction before the other direction is served.
const READS_PER_TURN: usize = 16;

/// Starts a detached daemon that serves a link until it receives a stop request or the link is removed. The command itself exits
/// at once. Its exit code shows whether the daemon started, and any error is printed to standard error.
pub fn main(arguments: &[OsString]) -> ExitCode {
    let [name, socket] = arguments else { return report_failure("usage: wireguard <link> <socket>") };
    let Some(name) = name.to_str() else { return report_failure("the link's name is not valid UTF-8") };
    match start(name, Path::new(socket)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report_failure(&error.to_string()),
    }
}

fn report_failure(why: &str) -> ExitCode {
    use std::io::Write as _;
    let _ = writeln!(std::io::stderr(), "{why}");
    ExitCode::FAILURE
}

fn start(name: &str, socket: &Path) -> Result<()> {
    // Open the TUN device first. The kernel lets only one process attach to it, which rules out a second daemon.
    let mut carrier = Forwarder::new(Tun::open(name)?)?;
    let control = Control::open(socket)?;
    // The caller waits only for the parent process, and the forked child continues here. Forking is safe because there is still
    // only one thread.
    nix::unistd::daemon(false, false).map_err(|e| Error::kernel("detach from the caller", e))?;
    let calls = control.listen()?;
    let ended = carrier.run(&calls);
    let _ = std::fs::remove_file(socket);
    ended
}

/// Moves packets between the TUN device and the peers, encrypting and decrypting them.
struct Forwarder {
    tun: Tun,
    udp: Udp,
    inbox: Inbox,
    outbox: Outbox,
    merger: Merger,
    peers: Peers,
}

impl Forwarder {
    /// Creates a forwarder with a random key and port, which the first update replaces.
    fn new(tun: Tun) -> Result<Self> {
        let peers = Peers::new(&PrivateKey::random());
        let (inbox, outbox, merger) = (Inbox::new(), Outbox::new(), Merger::new());
        Ok(Self { tun, udp: Udp::open(0)?, inbox, outbox, merger, peers })
    }

    fn run(&mut self, calls: &Calls) -> Result<()> {
        let mut due = base::env::instant();
        loop {
            let busy = self.forward_outbound()? | self.forward_inbound();
            let now = base::env::instant();
            if now >= due {
                self.peers.tick(&mut self.udp);
                due = now + TIMER_INTERVAL;
            }
            while let Some(call) = calls.next() {
                if matches!(call.request, Request::End) {
                    // Leak the stop request, so that the client's connection closes only when this process has exited and
                    // released its descriptors.
                    std::mem::forget(call);
                    return Ok(());
                }
                let answer = self.handle_request(&call.request);
                call.respond(answer);
            }
            if !busy {
                self.wait(calls, due.saturating_duration_since(now));
            }
        }
    }

    fn wait(&self, calls: &Calls, timeout: Duration) {
        let of = |descriptor| PollFd::new(descriptor, PollFlags::POLLIN);
        let mut all = [of(self.tun.as_fd()), of(self.udp.as_fd()), of(calls.as_fd())];
        // Add a millisecond, so that rounding does not wake the loop too early.
        let millis = u16::try_from(timeout.as_millis() + 1).unwrap_or(u16::MAX);
        let _ = poll(&mut all, PollTimeout::from(millis));
    }

    /// Forwards packets from the TUN device to the peers. Returns whether more may be waiting.
    fn forward_outbound(&mut self) -> Result<bool> {
        for _ in 0..READS_PER_TURN {
            let Some((header, packet)) = self.tun.read()? else {
                self.outbox.flush(&mut self.udp);
                return Ok(false);
            };
            let Some(peer) = self.peers.route_packet(packet) else { continue };
            header.segment(packet, |part| peer.send(part, &mut self.outbox, &mut self.udp));
        }
        self.outbox.flush(&mut self.udp);
        Ok(true)
    }

    /// Forwards packets from the peers to the TUN device. Returns whether more may be waiting.
    fn forward_inbound(&mut self) -> bool {
        let mut inbound = Inbound {
            tun: &self.tun,
            udp: &mut self.udp,
            outbox: &mut self.outbox,
            merger: &mut self.merger,
            peers: &mut self.peers,
        };
        let mut more = true;
        for _ in 0..READS_PER_TURN {
            let Some(received) = self.inbox.receive(inbound.udp) else {
                more = false;
                break;
            };
            received.datagrams.for_each(|datagram| inbound.handle_datagram(received.from, datagram));
        }
        self.merger.flush(&mut self.tun.sink());
        self.outbox.flush(&mut self.udp);
        more
    }

    fn handle_request(&mut self, request: &Request) -> Response {
        match request {
            Request::Order(order) => self.apply_update(order).map(|()| None).map_err(|error| error.to_string()),
            Request::State => {
                let (public_key, listen_port) = (self.peers.public_key(), self.udp.port());
                Ok(Some(LinkState { public_key: Some(public_key), listen_port, peers: self.peers.state() }))
            }
            Request::End => Ok(None),
        }
    }

    fn apply_update(&mut self, order: &LinkUpdate) -> Result<()> {
        if let Some(port) = order.listen_port {
            self.udp = Udp::open(port)?;
        }
        if let Some(key) = &order.private_key {
            self.peers.set_key(key, &mut self.udp);
        }
        for peer in &order.peers {
            self.peers.apply_update(peer, &mut self.udp);
        }
        Ok(())
    }
}

/// The parts of the [`Forwarder`] that process an inbound datagram.
struct Inbound<'a> {
    tun: &'a Tun,
    udp: &'a mut Udp,
    outbox: &'a mut Outbox,
    merger: &'a mut Merger,
    peers: &'a mut Peers,
}

impl Inbound<'_> {
    /// Processes one datagram. Datagrams that are not from a peer, are damaged or are replayed are dropped.
    fn handle_datagram(&mut self, from: SocketAddr, datagram: &[u8]) {
        let Some((number, peer)) = self.peers.sender(from, datagram, self.udp) else { return };
        // A cookie exchange is unauthenticated, so it must not update the peer's endpoint.
        let (packet, proves) = match peer.tunnel.decapsulate(Some(from.ip()), datagram, self.merger.spare_buffer()) {
            TunnResult::Err(_) => return,
            TunnResult::Done => (None, !is_cookie(datagram)),
            TunnResult::WriteToNetwork(answer) => {
                self.udp.send(from, answer, answer.len());
                (None, !is_cookie(answer))
            }
            TunnResult::WriteToTunnelV4(packet, source) => (Some((packet.len(), IpAddr::from(source))), true),
            TunnResult::WriteToTunnelV6(packet, source) => (Some((packet.len(), IpAddr::from(source))), true),
        };
        if proves {
            peer.endpoint = Some(from);
        }
        peer.send_waiting(self.outbox, self.udp);
        if let Some((length, _)) = packet.filter(|(_, source)| self.peers.allows(number, *source)) {
            self.merger.push(length, &mut self.tun.sink());
        }
    }
}

/// Whether a message is a cookie reply.
fn is_cookie(message: &[u8]) -> bool {
    message.first() == Some(&COOKIE)
}
