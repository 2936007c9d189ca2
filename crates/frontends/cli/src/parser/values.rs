//! Parsers for flag values: ports, mounts, `key=value` pairs and storage options.

use api::{
    Bytes, Error, Result,
    primitives::port::{self, PortError},
    spec::{Mount, PortRange, PublishedPort},
};
use dockermap::container::mounts::{mount_options, not_a_mount};
pub use dockermap::{container::mounts::MountKind, filter::PairArg};
use std::str::FromStr;

/// A port or port range to publish: `8080:80`, `53:53/udp`, `8000-8010:8000-8010` or `0.0.0.0:8080:80`. With just `80`, the host
/// port is chosen automatically, and is 80 if that is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortsArg(pub PublishedPort);

impl PortsArg {
    /// Returns the mapping, using the container's ports as the host ports if the user specified none.
    pub const fn with_default_host_port(self) -> PublishedPort {
        self.0.with_default_host_port()
    }
}

/// A container port or range whose host ports are chosen automatically: `80`, `53/udp` or `8000-8010`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExposedArg(pub PublishedPort);

impl FromStr for ExposedArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        text.parse().map(|ports: PortRange| Self(ports.into()))
    }
}

/// A single port number, such as `80`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortNumberArg(pub u16);

impl FromStr for PortNumberArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        if text.ends_with('.') {
            return Err(PortError::Container(text).in_text(text));
        }
        port::number(text).map(Self).ok_or_else(|| Error::usage(format!("{text:?} is not a port: use a number from 1 to 65535")))
    }
}

/// A mapping of exactly one port, in the syntax of [`PortsArg`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortArg(pub PublishedPort);

impl FromStr for PortArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        match text.parse::<PortsArg>()?.with_default_host_port() {
            port @ PublishedPort { count: 1, .. } => Ok(Self(port)),
            _ => Err(Error::usage(format!("{text:?} is more than one port: give one, as in 8080:80"))),
        }
    }
}

impl FromStr for PortsArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        text.parse().map(Self)
    }
}

/// The value of Docker's `--storage-opt`. Only the size is supported, as in `size=2G`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StorageArg(pub Bytes);

impl FromStr for StorageArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let size = text
            .strip_prefix("size=")
            .ok_or_else(|| Error::usage(format!("{text:?} is not a storage option: only size is supported, as in size=2G")))?;
        size.parse().map(Self)
    }
}

/// The value of `--volume`: `/on/server:/in/container[:ro]`, `volume:/in/container[:ro]`, or just `/in/container` for an
/// anonymous volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountArg(pub MountKind);

impl FromStr for MountArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let parts: Vec<_> = text.split(':').collect();
        match parts.as_slice() {
            [target] if target.starts_with('/') => Ok(Self(MountKind::Anonymous((*target).to_owned()))),
            [source, target] => build_mount(text, source, target, Mount::default()),
            [source, target, options] => build_mount(text, source, target, mount_options(text, options)?),
            _ => Err(not_a_mount(text, "write volume:/in/container or /on/server:/in/container, optionally followed by :ro")),
        }
    }
}

fn build_mount(text: &str, source: &str, target: &str, options: Mount) -> Result<MountArg> {
    if !target.starts_with('/') {
        return Err(not_a_mount(text, "the path in the container begins with /, as in data:/data"));
    }
    let source = if source == "." || source == ".." || source.starts_with("./") || source.starts_with("../") {
        absolute(source)?
    } else {
        source.to_owned()
    };
    if !source.starts_with('/') && !api::spec::validate::is_volume_name(&source) {
        let why = "a volume's name has 1 to 200 letters, digits and ._-; a path on the server begins with / or .";
        return Err(not_a_mount(text, why));
    }
    let create = source.starts_with('/');
    Ok(MountArg(MountKind::Mount(Mount { source, target: target.to_owned(), create, ..options })))
}

/// Resolves a path against the current directory, and removes its `.` and `..` components.
fn absolute(path: &str) -> Result<String> {
    let here = std::env::current_dir().map_err(|error| Error::failed(format!("this directory cannot be found: {error}")))?;
    let mut whole = std::path::PathBuf::new();
    for part in here.join(path).components() {
        match part {
            std::path::Component::ParentDir => drop(whole.pop()),
            std::path::Component::CurDir => {}
            other => whole.push(other),
        }
    }
    whole.into_os_string().into_string().map_err(|_| Error::usage(format!("the path of {path} is not text (UTF-8)")))
}

impl MountArg {
    /// Parses the value of `--mount`, as in `type=bind,source=/on/server,target=/in/container,readonly`.
    pub fn from_mount_flag(text: &str) -> Result<Self> {
        let (mut kind, mut source, mut target, mut options, mut memory) = ("volume", "", "", Mount::default(), Vec::new());
        for word in text.split(',') {
            let (key, value) = word.split_once('=').unwrap_or((word, "true"));
            match key {
                "type" => kind = value,
                "source" | "src" => source = value,
                "target" | "dst" | "destination" => target = value,
                "readonly" | "ro" => options.read_only = !matches!(value, "false" | "0"),
                "volume-nocopy" => options.no_copy = !matches!(value, "false" | "0"),
                "volume-subpath" | "subpath" => options.subpath = Some(value.to_owned()),
                "tmpfs-size" => memory.push(format!("size={value}")),
                "tmpfs-mode" => memory.push(format!("mode={value}")),
                "bind-propagation" | "consistency" | "relabel" | "volume-driver" | "bind-nonrecursive" => {}
                _ => {
                    return Err(not_a_mount(
                        text,
                        &format!("{key} is not a mount option: use type, source, target and readonly"),
                    ));
                }
            }
        }
        match kind {
            "tmpfs" if target.starts_with('/') => Ok(Self(MountKind::Tmpfs(target.to_owned(), memory.join(",")))),
            "volume" if source.is_empty() && target.starts_with('/') => Ok(Self(MountKind::Anonymous(target.to_owned()))),
            "bind" if !source.starts_with(['/', '.']) => Err(not_a_mount(text, "the source of a bind is a path on the server")),
            "bind" | "volume" => match build_mount(text, source, target, options)? {
                // As in Docker, `--mount` does not create a missing source directory, while `--volume` does.
                Self(MountKind::Mount(mount)) => Ok(Self(MountKind::Mount(Mount { create: false, ..mount }))),
                other => Ok(other),
            },
            _ => Err(not_a_mount(text, "its type is bind, volume or tmpfs, and its target begins with /")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::spec::Protocol;
    use std::net::Ipv4Addr;

    #[test]
    fn ports_are_parsed() {
        let port = |host, container, protocol| Ok(PortArg(PublishedPort { host, container, count: 1, protocol, address: None }));
        assert_eq!("8080:80".parse(), port(8080, 80, Protocol::Tcp));
        assert_eq!("80".parse(), port(80, 80, Protocol::Tcp));
        assert_eq!("53:5353/udp".parse(), port(53, 5353, Protocol::Udp));
        let message = |text: &str| text.parse::<PortArg>().unwrap_err().message;
        assert_eq!(message("80."), r#""80." is not a port: leave out the full stop, as in 80"#);
        let ports = |text: &str| {
            text.parse::<PortsArg>()
                .map(|PortsArg(all)| all.singles().map(|port| (port.host, port.container)).collect::<Vec<_>>())
        };
        assert_eq!(ports("8000-8002:80-82/udp").unwrap(), [(8000, 80), (8001, 81), (8002, 82)]);
        let whole = "49152-65535/udp".parse::<PortsArg>().unwrap().with_default_host_port();
        assert_eq!((whole.host, whole.container, whole.count), (49152, 49152, 16384));
        assert_eq!("1-65535:1-65535".parse::<PortsArg>().unwrap().0.count, 65535);
        assert_eq!(ports("0.0.0.0:8080:80").unwrap(), [(8080, 80)]);
        let local = "127.0.0.1:8080:80".parse::<PortArg>().unwrap().0;
        assert_eq!((local.address, local.host), (Some(Ipv4Addr::LOCALHOST), 8080));
        assert_eq!(ports("127.0.0.1::80").unwrap(), [(0, 80)]);
        for bad in ["8000-8002:80", "8002-8000:80-82", "127.0.0:80:80", "1:2:3:4", "web:80:80", ""] {
            assert!(ports(bad).is_err(), "{bad}");
        }
        assert_eq!(message("0:80"), r#""0:80" is not a port: use 1 to 65535, as in 8080:80"#);
        assert_eq!(message("80/sctp"), r#""sctp" is not a protocol: use tcp or udp, as in 53/udp"#);
    }

    #[test]
    fn mounts_are_parsed() {
        let here = std::env::current_dir().unwrap().display().to_string();
        let said = |volume: Result<MountArg>| match volume.map(|MountArg(volume)| volume) {
            Ok(MountKind::Mount(mount)) => {
                format!("{} {} {}", mount.source.replace(&here, "HERE"), mount.target, if mount.read_only { "ro" } else { "rw" })
            }
            Ok(MountKind::Anonymous(target)) => format!("unnamed {target}"),
            Ok(MountKind::Tmpfs(target, options)) => format!("memory {target} {options}"),
            Err(_) => "wrong".to_owned(),
        };
        for (text, want) in [
            ("/a:/b:ro", "/a /b ro"),
            ("data:/b", "data /b rw"),
            ("/a:/b:z,ro", "/a /b ro"),
            ("/a", "unnamed /a"),
            ("./a/../b:/b", "HERE/b /b rw"),
            (".:/b", "HERE /b rw"),
            ("a/b:/b", "wrong"),
            ("a:b", "wrong"),
            ("a:/b:rx", "wrong"),
            (":/b", "wrong"),
        ] {
            assert_eq!(said(text.parse()), want, "{text}");
        }
        for (text, want) in [
            ("type=bind,source=/a,target=/b,readonly", "/a /b ro"),
            ("type=bind,src=/a,dst=/b", "/a /b rw"),
            ("source=data,target=/b", "data /b rw"),
            ("type=volume,target=/b", "unnamed /b"),
            ("type=tmpfs,target=/b,tmpfs-size=64m,tmpfs-mode=1770", "memory /b size=64m,mode=1770"),
            ("type=bind,source=a,target=/b", "wrong"),
            ("type=nfs,source=/a,target=/b", "wrong"),
            ("target=b", "wrong"),
            ("source=/a,target=/b,x=y", "wrong"),
        ] {
            assert_eq!(said(MountArg::from_mount_flag(text)), want, "{text}");
        }
    }
}
