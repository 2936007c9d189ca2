//! What this machine is and has.

use api::{Bytes, Cpu, Error, Name, Result, cluster::server::ServerFacts, primitives::name::NAME_MAX};
use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    path::Path,
};

/// The host name as a server's name.
pub fn host_name() -> Result<Name> {
    let host =
        nix::unistd::gethostname().map_err(|error| Error::failed(format!("this machine's host name cannot be read: {error}")))?;
    Name::parse("server", &label(&host.to_string_lossy())).map_err(|error| error.hint("give this server a name: --name s1"))
}

/// The first part of a host name; what cannot be in a server's name becomes a hyphen, and what is too long is left out.
fn label(host: &str) -> String {
    let first = host.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let label = first.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' });
    let label: String = label.skip_while(|c| *c == '-').take(NAME_MAX).collect();
    label.trim_end_matches('-').to_owned()
}

/// The address this machine would send from towards others. Connecting a UDP socket sends nothing: the kernel only looks its
/// routes up (here for an address reserved for documentation, RFC 5737).
pub fn own_address() -> IpAddr {
    let probe = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        socket.connect(SocketAddr::from(([192, 0, 2, 1], 9))).ok()?;
        socket.local_addr().ok().map(|address| address.ip())
    };
    probe().filter(|address| !address.is_unspecified()).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

fn read_field(file: &str, key: &str) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(key))?;
    Some(line.trim().trim_matches('"').to_owned())
}

fn memory() -> Bytes {
    let kilobytes = read_field("/proc/meminfo", "MemTotal:").and_then(|text| text.split(' ').next()?.parse::<u64>().ok());
    Bytes(kilobytes.unwrap_or(0) * 1024)
}

/// `v2` when the unified hierarchy is all there is, `hybrid` when it is beside the others, else `v1`.
pub fn cgroups() -> &'static str {
    let at = |path: &str| Path::new(path).exists();
    if at("/sys/fs/cgroup/cgroup.controllers") {
        "v2"
    } else if at("/sys/fs/cgroup/unified/cgroup.controllers") {
        "hybrid"
    } else {
        "v1"
    }
}

/// Is there such a program?
pub fn has_program(name: &str) -> bool {
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"]
        .iter()
        .any(|dir| Path::new(dir).join(name).exists())
}

fn has_file_system(name: &str) -> bool {
    fs::read_to_string("/proc/filesystems")
        .is_ok_and(|text| text.lines().any(|line| line.split_whitespace().last() == Some(name)))
}

/// Things this machine can do, by the words people know them by.
pub fn features() -> Vec<String> {
    let mut out = Vec::new();
    let mut add = |there: bool, what: &str| {
        if there {
            out.push(what.to_owned());
        }
    };
    add(has_file_system("overlay"), "overlay");
    add(has_program("nft"), "nftables");
    add(has_program("lxc-start"), "lxc");
    add(has_program("mmdebstrap"), "bootstrap");
    add(Path::new("/proc/self/ns/user").exists(), "user namespaces");
    out
}

/// Everything the cluster wants to know.
pub fn facts() -> ServerFacts {
    let cores = std::thread::available_parallelism().map_or(1, |cores| u32::try_from(cores.get()).unwrap_or(1));
    let uname = nix::sys::utsname::uname().ok();
    let text = |part: Option<&std::ffi::OsStr>| part.map(|text| text.to_string_lossy().into_owned()).unwrap_or_default();
    ServerFacts {
        cpu: Cpu(cores * 1000),
        memory: memory(),
        arch: text(uname.as_ref().map(|name| name.machine())),
        kernel: text(uname.as_ref().map(|name| name.release())),
        os: read_field("/etc/os-release", "PRETTY_NAME=").unwrap_or_default(),
        cgroups: cgroups().to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        features: features(),
        subnets: net::connected_subnets(),
        // Its agent has it.
        wireguard: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_host_names_make_names() {
        let long = "a".repeat(64);
        for (host, wanted) in [
            ("Server_1.Example.com", "server-1"),
            ("_ümlaut-", "mlaut"),
            ("localhost", "localhost"),
            (long.as_str(), &long[..63]),
        ] {
            assert_eq!(label(host), wanted);
            assert!(Name::parse("server", wanted).is_ok());
        }
        assert!(Name::parse("server", &label("---")).is_err());
    }
}
