//! Direct netfilter requests for what `nft` cannot do quickly: detecting that the rules have changed, loading a pod's rules, and
//! deleting conntrack entries that point to an outdated backend.

use crate::{
    error::{Error, Result},
    kernel::raw_netlink::{
        Message, NESTED, NLM_F_ACK, NLM_F_DUMP, NLMSG_ERROR, RawSocket, attribute, attributes, nested, parse_error,
    },
};
use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4},
};

// Constants from `linux/netfilter/nfnetlink.h`, `nf_tables.h` and `nfnetlink_conntrack.h`.
const NFT_MSG_GETTABLE: u16 = (10 << 8) | 1;
const NFTA_TABLE_NAME: u16 = 1;
const NFTA_TABLE_HANDLE: u16 = 4;
/// The table family for both IPv4 and IPv6 (`NFPROTO_INET`).
const INET: u8 = 1;
const NFT_MSG_GETGEN: u16 = (10 << 8) | 16;
const NFTA_GEN_ID: u16 = 1;
const CT_GET: u16 = (1 << 8) | 1;
const CT_DELETE: u16 = (1 << 8) | 2;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_STATUS: u16 = 3;
const CTA_FILTER: u16 = 25;
const CTA_STATUS_MASK: u16 = 26;
const CTA_FILTER_ORIG_FLAGS: u16 = 1;
/// The filter flag that matches on the protocol (`CTA_FILTER_F_CTA_PROTO_NUM` in the kernel's `nf_internals.h`).
const PROTOCOL: u32 = 1 << 3;
/// The status bit of a flow that has seen a reply (`IPS_SEEN_REPLY`).
const IPS_SEEN_REPLY: u32 = 1 << 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const IPV4: u8 = libc::AF_INET as u8;
const IPV6: u8 = libc::AF_INET6 as u8;
/// The maximum number of conntrack entries that are checked for an outdated backend. The rest are left to expire.
const FLOWS_MAX: usize = 65_536;

/// A netfilter netlink socket in the namespace in which it was opened.
pub struct Netfilter(RawSocket);

impl Netfilter {
    /// Opens a socket in the calling thread's network namespace.
    pub fn open() -> Result<Self> {
        RawSocket::open(NETLINK_NETFILTER).map(Self).map_err(|e| Error::kernel("open a netfilter socket", e))
    }

    /// Returns the namespace's nftables generation, which increases with every transaction of any program.
    pub fn generation(&mut self) -> Result<u32> {
        let failed = |e| Error::kernel("ask for the rules' generation", e);
        self.send(NFT_MSG_GETGEN, 0, &[]).map_err(failed)?;
        for (_, body) in self.0.receive().map_err(failed)? {
            if let Some(id) =
                attributes(&body).find(|(kind, _)| *kind == NFTA_GEN_ID).and_then(|(_, value)| value.try_into().ok())
            {
                return Ok(u32::from_be_bytes(id));
            }
        }
        Err(failed(io::Error::other("the kernel's answer cannot be parsed")))
    }

    /// Returns the kernel's handle for a table of the family `inet`, or `None` if the table does not exist.
    pub fn table_handle(&mut self, name: &str) -> Result<Option<u64>> {
        let failed = |e| Error::kernel("list Roost's firewall rules", e);
        let name = attribute(NFTA_TABLE_NAME, &[name.as_bytes(), &[0]].concat());
        self.0.send(NFT_MSG_GETTABLE, 0, [INET, 0, 0, 0], &name).map_err(failed)?;
        let answers = self.0.receive().map_err(failed)?;
        let handle = |body: &[u8]| attributes(body).find(|(kind, _)| *kind == NFTA_TABLE_HANDLE)?.1.try_into().ok();
        let told = answers.iter().filter(|(kind, _)| *kind != NLMSG_ERROR).find_map(|(_, body)| handle(body));
        Ok(told.map(u64::from_be_bytes))
    }

    /// Deletes the conntrack entries of UDP flows to these ports whose backend is outdated, so that their next packet goes to a
    /// current backend. Returns the number of entries deleted.
    pub fn delete_stale_flows(&mut self, ports: &UdpTargets) -> Result<usize> {
        if ports.is_empty() {
            return Ok(0);
        }
        self.delete_flows(&|flow| flow.is_stale(ports))
    }

    /// Deletes the entries of IPv4 UDP flows to these addresses that do not lead to the address's target.
    pub fn delete_misdirected_flows(&mut self, targets: &BTreeMap<IpAddr, IpAddr>) -> Result<usize> {
        self.delete_flows(&|flow| targets.get(&IpAddr::V4(*flow.to.ip())).is_some_and(|to| to != flow.translated_to.ip()))
    }

    /// Runs an nftables transaction whose last command asks for an acknowledgement. Any error arrives before that.
    pub fn commit(&mut self, transaction: &[Message]) -> Result<()> {
        let failed = |e| Error::kernel("load firewall rules", e);
        self.0.send_all(transaction).map_err(failed)?;
        let answers = self.0.receive().map_err(failed)?;
        let mut errors = answers.iter().filter(|(kind, _)| *kind == NLMSG_ERROR).map(|(_, body)| parse_error(body));
        errors.find(|error| error.raw_os_error() != Some(0)).map_or(Ok(()), |error| Err(failed(error)))
    }

    fn delete_flows(&mut self, is_stale: &dyn Fn(Flow) -> bool) -> Result<usize> {
        let failed = |e| Error::kernel("delete stale UDP flows", e);
        let flows = self.flows(IPV4, UDP).map_err(failed)?;
        let mut count = 0;
        for body in flows.iter().filter(|body| Flow::read(body).is_some_and(is_stale)) {
            let Some((_, own)) = attributes(body).find(|(kind, _)| *kind == CTA_TUPLE_ORIG) else { continue };
            self.delete_entry(IPV4, own).map_err(failed)?;
            count += 1;
        }
        Ok(count)
    }

    /// Returns the tracked TCP connections. Listing them walks the table of the whole machine, which takes milliseconds.
    pub fn connections(&mut self) -> io::Result<Vec<Connection>> {
        let entries = [self.flows(IPV4, TCP)?, self.flows(IPV6, TCP)?];
        Ok(entries.iter().flatten().filter_map(|body| Connection::read(body)).collect())
    }

    /// Deletes the entries of the IPv4 TCP connections that NAT has led to one of `backends`, and that have had no reply.
    pub fn delete_unanswered(&mut self, backends: &BTreeSet<Ipv4Addr>) -> io::Result<()> {
        // Newer kernels then leave out the answered connections, of which a busy server has many.
        let status = [attribute(CTA_STATUS, &[0; 4]), attribute(CTA_STATUS_MASK, &IPS_SEEN_REPLY.to_be_bytes())].concat();
        let entries = self.dump(IPV4, &[protocol_filter(TCP), status].concat()).or_else(|_| self.flows(IPV4, TCP))?;
        let connections = entries.iter().filter_map(|body| Connection::read(body));
        connections.filter(|one| one.is_unanswered_by(backends)).try_for_each(|one| self.forget(&one))
    }

    /// Deletes a connection's entry, so that its next packet is translated by the present rules.
    pub fn forget(&mut self, connection: &Connection) -> io::Result<()> {
        self.delete_entry(if connection.to.is_ipv4() { IPV4 } else { IPV6 }, &connection.tuple)
    }

    fn delete_entry(&mut self, family: u8, tuple: &[u8]) -> io::Result<()> {
        self.0.send(CT_DELETE, NLM_F_ACK, [family, 0, 0, 0], &attribute(CTA_TUPLE_ORIG | NESTED, tuple))?;
        // Ignore the response: the entry may have expired in the meantime.
        self.0.receive().map(drop)
    }

    /// Lists the entries of a protocol. Kernels before 5.8 cannot filter, and list those of all protocols.
    fn flows(&mut self, family: u8, protocol: u8) -> io::Result<Vec<Vec<u8>>> {
        self.dump(family, &protocol_filter(protocol)).or_else(|_| self.dump(family, &[]))
    }

    fn dump(&mut self, family: u8, filter: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        self.0.send(CT_GET, NLM_F_DUMP, [family, 0, 0, 0], filter)?;
        self.0.receive_dump(FLOWS_MAX)
    }

    fn send(&mut self, kind: u16, flags: u16, attributes: &[u8]) -> io::Result<()> {
        self.0.send(kind, flags, [IPV4, 0, 0, 0], attributes)
    }
}

/// The backends of each published UDP port. The key is the virtual address (`None` for a port of the server) and the port.
pub type UdpTargets = BTreeMap<(Option<Ipv4Addr>, u16), Vec<SocketAddrV4>>;

/// Builds a conntrack filter for one protocol: `CTA_TUPLE_PROTO` with `CTA_PROTO_NUM`.
fn protocol_filter(number: u8) -> Vec<u8> {
    let protocol = attribute(2 | NESTED, &attribute(1, &[number]));
    let flags = attribute(CTA_FILTER_ORIG_FLAGS, &PROTOCOL.to_ne_bytes());
    [attribute(CTA_TUPLE_ORIG | NESTED, &protocol), attribute(CTA_FILTER | NESTED, &flags)].concat()
}

/// The conntrack entry of a TCP connection.
pub struct Connection {
    pub client: SocketAddr,
    /// The destination that the client has asked for.
    pub to: SocketAddr,
    /// The destination after NAT.
    pub translated_to: SocketAddr,
    /// Whether the kernel reports that the connection has had no reply.
    is_unanswered: bool,
    /// The encoded original tuple, which identifies the entry.
    tuple: Vec<u8>,
}

impl Connection {
    fn read(body: &[u8]) -> Option<Self> {
        let find = |wanted: u16| attributes(body).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
        let (original, reply) = (find(CTA_TUPLE_ORIG)?, find(CTA_TUPLE_REPLY)?);
        let status = find(CTA_STATUS).and_then(|bytes| bytes.try_into().ok()).map(u32::from_be_bytes);
        Some(Self {
            client: endpoint(original, Side::From, TCP)?,
            to: endpoint(original, Side::To, TCP)?,
            translated_to: endpoint(reply, Side::From, TCP)?,
            is_unanswered: status.is_some_and(|status| status & IPS_SEEN_REPLY == 0),
            tuple: original.to_vec(),
        })
    }

    fn is_unanswered_by(&self, backends: &BTreeSet<Ipv4Addr>) -> bool {
        let SocketAddr::V4(backend) = self.translated_to else { return false };
        self.is_unanswered && self.to != self.translated_to && backends.contains(backend.ip())
    }
}

/// The conntrack entry of a UDP flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Flow {
    /// The original destination of the flow's packets.
    to: SocketAddrV4,
    /// The destination after NAT, from which replies are expected.
    translated_to: SocketAddrV4,
    /// Whether the flow has seen a reply.
    answered: bool,
}

impl Flow {
    fn read(body: &[u8]) -> Option<Self> {
        let find = |wanted: u16| attributes(body).find(|(kind, _)| *kind == wanted).map(|(_, value)| value);
        let status = u32::from_be_bytes(find(CTA_STATUS)?.try_into().ok()?);
        let (to, translated_to) =
            (tuple_endpoint(find(CTA_TUPLE_ORIG)?, Side::To)?, tuple_endpoint(find(CTA_TUPLE_REPLY)?, Side::From)?);
        Some(Self { to, translated_to, answered: status & IPS_SEEN_REPLY != 0 })
    }

    /// Whether the flow must be deleted. That is the case if it goes to a pod that is no longer a backend of its port, or if it
    /// goes unanswered to the server itself although the port has backends. An answered flow without NAT belongs to another
    /// program and is kept.
    fn is_stale(&self, ports: &UdpTargets) -> bool {
        let Some(targets) = ports.get(&(Some(*self.to.ip()), self.to.port())).or_else(|| ports.get(&(None, self.to.port())))
        else {
            return false;
        };
        if self.translated_to == self.to { !self.answered && !targets.is_empty() } else { !targets.contains(&self.translated_to) }
    }
}

/// The source or destination of a conntrack tuple. The value is the number of its address attribute (`CTA_IP_V4_SRC` or
/// `CTA_IP_V4_DST`), its port attribute is one higher, and its IPv6 address attribute two higher.
#[derive(Clone, Copy)]
enum Side {
    From = 1,
    To = 2,
}

/// Returns one side of a tuple, or `None` unless it is of UDP over IPv4.
fn tuple_endpoint(tuple: &[u8], side: Side) -> Option<SocketAddrV4> {
    if let SocketAddr::V4(found) = endpoint(tuple, side, UDP)? { Some(found) } else { None }
}

/// Returns the address (`CTA_TUPLE_IP`) and port (`CTA_TUPLE_PROTO`) of one side of a tuple, or `None` for another protocol.
fn endpoint(tuple: &[u8], side: Side, protocol: u8) -> Option<SocketAddr> {
    let find = |outer: u16, inner: u16| {
        let (_, group) = nested(tuple).find(|(kind, _)| *kind == outer)?;
        nested(group).find(|(kind, _)| *kind == inner).map(|(_, value)| value)
    };
    let address = match find(1, side as u16) {
        Some(bytes) => IpAddr::from(<[u8; 4]>::try_from(bytes).ok()?),
        None => IpAddr::from(<[u8; 16]>::try_from(find(1, side as u16 + 2)?).ok()?),
    };
    let port = <[u8; 2]>::try_from(find(2, side as u16 + 1)?).ok()?;
    (find(2, 1)? == [protocol]).then(|| SocketAddr::new(address, u16::from_be_bytes(port)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::raw_netlink::SECOND_HEADER;

    fn tuple(from: &str, to: &str, protocol: u8) -> Vec<u8> {
        let (from, to): (SocketAddrV4, SocketAddrV4) = (from.parse().unwrap(), to.parse().unwrap());
        let addresses = [attribute(1, &from.ip().octets()), attribute(2, &to.ip().octets())].concat();
        let ports = [attribute(1, &[protocol]), attribute(2, &from.port().to_be_bytes()), attribute(3, &to.port().to_be_bytes())];
        [attribute(1 | NESTED, &addresses), attribute(2 | NESTED, &ports.concat())].concat()
    }

    fn flow(to: &str, led_to: &str, answered: bool) -> Flow {
        let client = "192.0.2.9:4000";
        let status = if answered { IPS_SEEN_REPLY | 8 } else { 8 };
        let parts = [
            attribute(CTA_TUPLE_ORIG | NESTED, &tuple(client, to, UDP)),
            attribute(CTA_TUPLE_REPLY | NESTED, &tuple(led_to, client, UDP)),
            attribute(CTA_STATUS, &status.to_be_bytes()),
        ];
        Flow::read(&[vec![0; SECOND_HEADER], parts.concat()].concat()).unwrap()
    }

    #[test]
    fn only_tcp_entries_are_connections() {
        let read = |protocol| {
            let original = attribute(CTA_TUPLE_ORIG | NESTED, &tuple("10.88.1.2:4000", "10.88.0.9:5432", protocol));
            let reply = attribute(CTA_TUPLE_REPLY | NESTED, &tuple("10.88.2.3:5432", "10.88.1.2:4000", protocol));
            let found = Connection::read(&[vec![0; SECOND_HEADER], original, reply].concat())?;
            Some(format!("{} {} {}", found.client, found.to, found.translated_to))
        };
        assert_eq!(read(TCP).as_deref(), Some("10.88.1.2:4000 10.88.0.9:5432 10.88.2.3:5432"));
        assert_eq!(read(UDP), None);
    }

    #[test]
    fn flows_to_outdated_backends_are_stale() {
        let ports = [
            ((None, 53), vec!["10.88.1.5:53".parse().unwrap()]),
            ((None, 54), vec![]),
            ((Some([10, 88, 0, 9].into()), 55), vec![]),
        ]
        .into();
        for (to, led_to, answered, stray) in [
            ("10.0.0.1:53", "10.88.1.5:53", true, false),
            ("10.0.0.1:53", "10.88.1.6:53", true, true),
            ("10.0.0.1:53", "10.0.0.1:53", false, true),
            ("10.88.1.1:53", "10.88.1.1:53", true, false),
            ("10.0.0.1:54", "10.88.1.6:53", false, true),
            ("10.0.0.1:54", "10.0.0.1:54", false, false),
            ("10.0.0.1:55", "10.88.1.6:53", true, false),
            ("10.88.0.9:55", "10.88.1.6:53", true, true),
        ] {
            assert_eq!(flow(to, led_to, answered).is_stale(&ports), stray, "{to} to {led_to}");
        }
        assert_eq!(tuple_endpoint(&tuple("1.2.3.4:5", "1.2.3.4:6", 6), Side::To), None, "of TCP");
        assert_eq!(Flow::read(&[9, 0, 1]), None);
    }
}
