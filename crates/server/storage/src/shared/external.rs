//! Mounts the directory of an external volume: a path on this server, or an export of any NFS server.

use model::volume::external::ExternalDirectory;
use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
};
use std::{
    fs, io,
    net::{IpAddr, ToSocketAddrs as _},
    path::Path,
};

/// The versions that are tried in this order, unless the options name one.
const VERSIONS: [&str; 4] = ["4.2", "4.1", "4.0", "3"];

/// Mounts the directory at `at`. This can block, so it runs in the worker process.
pub fn mount_at(directory: &ExternalDirectory, at: &Path) -> io::Result<()> {
    let path = &directory.path;
    let Some(host) = &directory.nfs_server else {
        if directory.create {
            fs::create_dir_all(path)?;
        }
        if !Path::new(path).is_dir() {
            return Err(io::Error::other(format!("{path} is not a directory on this server")));
        }
        return Ok(mount(Some(path.as_str()), at, None::<&str>, MsFlags::MS_BIND, None::<&str>)?);
    };
    let found = (host.trim_matches(['[', ']']), 0).to_socket_addrs().ok().and_then(|mut all| all.next());
    let address = found.ok_or_else(|| io::Error::other(format!("this server cannot resolve {host}")))?.ip();
    let from = if address.is_ipv6() { format!("[{address}]:{path}") } else { format!("{address}:{path}") };
    let (flags, attempts) = nfs_options(&directory.options, address);
    let mut failure = Errno::ENODEV;
    for options in attempts {
        match mount(Some(from.as_str()), at, Some("nfs"), flags, Some(options.as_str())) {
            Ok(()) => return Ok(()),
            // A server can export a path under version 3 only.
            Err(error @ (Errno::EPROTONOSUPPORT | Errno::EINVAL | Errno::ENOENT | Errno::EPERM)) => failure = error,
            Err(error) => return Err(mount_error(host, path, error)),
        }
    }
    Err(mount_error(host, path, failure))
}

fn mount_error(host: &str, path: &str, error: Errno) -> io::Error {
    let why = if error == Errno::ENODEV { "this server's kernel has no NFS client" } else { error.desc() };
    io::Error::other(format!("cannot mount {host}:{path}: {why}"))
}

/// Splits the options of mount(8) into the flags of the system call and the options of NFS, once for each version to try.
fn nfs_options(given: &[String], address: IpAddr) -> (MsFlags, Vec<String>) {
    let (mut flags, mut own) = (MsFlags::MS_NOSUID | MsFlags::MS_NODEV, vec![format!("addr={address}")]);
    for option in given.iter().flat_map(|entry| entry.split(',')).map(str::trim) {
        match option {
            "ro" => flags |= MsFlags::MS_RDONLY,
            "noexec" => flags |= MsFlags::MS_NOEXEC,
            "noatime" => flags |= MsFlags::MS_NOATIME,
            "nodiratime" => flags |= MsFlags::MS_NODIRATIME,
            "sync" => flags |= MsFlags::MS_SYNCHRONOUS,
            "" | "rw" | "defaults" | "async" | "relatime" | "exec" | "nosuid" | "nodev" | "_netdev" | "nofail" => {}
            other => own.push(other.to_owned()),
        }
    }
    let has_version = own.iter().any(|option| option.starts_with("vers=") || option.starts_with("nfsvers="));
    let options = own.join(",");
    (flags, if has_version { vec![options] } else { VERSIONS.map(|version| format!("{options},vers={version}")).into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_flags_and_a_missing_version_is_negotiated() {
        let address = IpAddr::from([192, 0, 2, 1]);
        let (flags, attempts) = nfs_options(&["hard,noatime".to_owned(), "nfsvers=4.1".to_owned(), "ro".to_owned()], address);
        assert!(flags.contains(MsFlags::MS_RDONLY | MsFlags::MS_NOATIME | MsFlags::MS_NOSUID));
        assert_eq!(attempts, ["addr=192.0.2.1,hard,nfsvers=4.1"]);
        assert_eq!(nfs_options(&[], address).1.last().unwrap(), "addr=192.0.2.1,vers=3");
    }
}
