//! `roost down` and `roost leave`: stop Roost and remove its containers, network and files from this machine.

use crate::{
    config::{self, Config},
    print_progress,
    processes::{agent, daemon},
};
use api::{Error, Result, collections::Order as _, path};
use driver::shared_storage::SharedStorage as _;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{fs, path::Path, process::Command, time::Duration};
use wire::{client::Client, identity::Identity};

/// How long the daemon may take to exit before it is killed.
const DAEMON_STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// The grace period for stopping a container that uses the host's network.
const HOST_NETWORK_GRACE: api::Span = api::Span::seconds(3);
/// How often to check whether the daemon has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs `roost down`.
pub fn run() -> Result<u8> {
    let known = config::load()?;
    stop_daemon()?;
    remove_all()?;
    if known.is_some() {
        print_progress("Roost is gone from this machine");
    } else {
        print_progress("nothing of Roost was on this machine");
    }
    if let Some(Config { name, member: Some(_), .. }) = known {
        base::stdio::note(&format!("  the other managers count {name} as failed until you run: roost server demote {name}"));
    }
    Ok(0)
}

/// Runs `roost leave`: removes this server from the cluster, then does the same as `roost down`.
pub fn leave(with_volumes: bool) -> Result<u8> {
    let config = config::require()?;
    if config.member.is_some() {
        return Err(Error::conflict(format!("{} is a {} of the cluster", config.name, config.member_role()))
            .hint(format!("demote it first: roost server demote {}", config.name)));
    }
    if config.manager {
        return Err(Error::conflict(format!("{} is the cluster's manager", config.name))
            .hint("end the whole cluster, on each server: roost down"));
    }
    let volumes = volumes();
    if !volumes.is_empty() && !with_volumes {
        return Err(Error::conflict(format!("server {} still has volumes: {}", config.name, volumes.join(", ")))
            .hint("move them to another server first, or delete them with the rest: roost leave -y"));
    }
    let identity = Identity::load(&config::identity_path())?;
    let asked = crate::commands::up::block_on(async {
        let client = Client::tls_to_manager(config.control, &identity, None)?;
        let path = format!("{}/{}?force=true", path::SERVERS, config.name);
        match client.delete::<(), api::view::ChangeSummary>(&path, &()).await {
            // The agent, which serves the socket, may know another manager.
            Err(error) if error.kind == api::Kind::Unreachable => {
                Client::unix(path::SOCKET).delete(&path, &()).await.or(Err(error))
            }
            answer => answer,
        }
    });
    match asked {
        // The server has already been removed from the cluster, so only the local clean-up remains.
        Err(error) if error.kind == api::Kind::NotAllowed => {
            print_progress(&format!("the cluster refuses this server: {}", error.message))
        }
        other => drop(other.map_err(|error| error.hint("if the cluster is gone for ever: roost down"))?),
    }
    run()
}

/// Returns the sorted names of this server's volumes. They are read from disk, so the agent need not be running.
fn volumes() -> Vec<String> {
    let entries = fs::read_dir(config::state_path("agent").join(driver::volume::VOLUMES_DIR)).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    names
}

/// Stops the daemon, and with it the manager, the store and the agent. Containers keep running until [`remove_all`].
fn stop_daemon() -> Result<()> {
    if Path::new("/run/systemd/system").exists() {
        let _ = Command::new("systemctl").args(["disable", "--now", "--quiet", "roost"]).status();
    }
    let Some(pid) = daemon::running_pid() else { return Ok(()) };
    let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    let started = base::env::instant();
    while daemon::running_pid() == Some(pid) {
        if started.elapsed() > DAEMON_STOP_TIMEOUT {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        if started.elapsed() > DAEMON_STOP_TIMEOUT * 2 {
            return Err(Error::failed(format!("the daemon (process {pid}) does not end")));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Removes all containers, network state and files. Every step is attempted even if an earlier one fails, and the error lists all
/// failures.
fn remove_all() -> Result<()> {
    let mut problems = Vec::new();
    let mut note = |what: &str, outcome: std::result::Result<(), String>| {
        if let Err(why) = outcome {
            problems.push(format!("{what}: {why}"));
        }
    };
    // Remove shared storage first, because a container that is blocked on a storage server cannot be killed while it has the
    // mount.
    let shared = agent::shared();
    for name in shared.present() {
        note(name.as_str(), shared.remove(&name).map_err(|error| error.to_string()));
    }
    match agent::runtimes().and_then(|runtimes| Ok([runtimes, vec![agent::build_runtime()?]].concat())) {
        Ok(runtimes) => {
            for runtime in runtimes {
                for pod in runtime.observe().unwrap_or_default() {
                    // Stop host-network containers gracefully, so that they can undo their changes to the host's network. For
                    // example, keepalived releases its floating IP.
                    if pod.pid.is_some_and(is_in_host_network) {
                        let _ = runtime.stop(pod.id, HOST_NETWORK_GRACE);
                    }
                    note(&format!("container {}", pod.id), runtime.remove(pod.id).map_err(|error| error.message));
                }
            }
        }
        Err(error) => note("containers", Err(error.message)),
    }
    note(
        "network",
        agent::network().map_err(|error| error.message).and_then(|network| network.clear().map_err(|error| error.message)),
    );
    // An interrupted `cluster readdress` leaves a table, whose redirects expire even if this fails.
    let _ = crate::member::redirect::apply(&api::cluster::managers::host::Redirects::new());
    note("cgroups", agent::remove_cgroups());
    for dir in [path::RUN_DIR, path::STATE_DIR] {
        note(dir, remove_dir(Path::new(dir)));
    }
    match problems.is_empty() {
        true => Ok(()),
        false => {
            Err(Error { details: problems, ..Error::failed("some of Roost's state could not be removed from this machine") }
                .hint("repeat: roost down"))
        }
    }
}

fn is_in_host_network(pid: u32) -> bool {
    fs::read_link(format!("/proc/{pid}/ns/net")).ok() == fs::read_link("/proc/self/ns/net").ok()
}

pub fn remove_dir(dir: &Path) -> std::result::Result<(), String> {
    // Follow a symlink, which may point to another disk. Removing only the link would leave keys and data there.
    let real = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    unmount_below(dir);
    let remove = || if is_mount(&real) || dir.is_symlink() { empty_dir(&real) } else { fs::remove_dir_all(&real) };
    let gone = remove().or_else(|error| {
        if error.kind() != std::io::ErrorKind::ReadOnlyFilesystem {
            return Err(error);
        }
        // The copies of btrfs volumes keep read-only snapshots.
        storage::delete_subvolumes_below(&real);
        remove()
    });
    match gone {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.to_string()),
        _ => Ok(()),
    }
}

/// Removes a directory's contents but keeps the directory, which may be a mount point, as in a sandbox.
pub fn empty_dir(dir: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() && !path.is_symlink() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    Ok(())
}

fn mounts() -> Vec<String> {
    let text = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    text.lines().filter_map(|line| line.split(' ').nth(4).map(str::to_owned)).collect()
}

fn is_mount(dir: &Path) -> bool {
    mounts().iter().any(|mount| Path::new(mount) == dir)
}

/// Unmounts everything below `dir`, deepest first, including mounts that a crash has left behind.
pub fn unmount_below(dir: &Path) {
    let dir = &dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let mut below: Vec<_> =
        mounts().into_iter().filter(|mount| Path::new(mount) != dir && Path::new(mount).starts_with(dir)).collect();
    below.order_by_key(|mount| std::cmp::Reverse(mount.len()));
    for mount in below {
        let _ = nix::mount::umount2(mount.as_str(), nix::mount::MntFlags::MNT_DETACH);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linked_directory_is_emptied_where_it_is() {
        let top = tempfile::tempdir().unwrap();
        let (link, real) = (top.path().join("link"), top.path().join("real"));
        fs::create_dir_all(real.join("identity")).and_then(|()| std::os::unix::fs::symlink(&real, &link)).unwrap();
        remove_dir(&link).unwrap();
        assert_eq!(fs::read_dir(&link).unwrap().count(), 0);
    }
}
