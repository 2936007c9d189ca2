//! Exports and mounts NFS shares. A server exports them through one nfs-ganesha process, or through the kernel's NFS server.

use super::{
    check::is_kernel_nfs_running,
    context::{Context, Layout, create_private_dir, entries, joined, remove, write_if_changed},
    daemon::Daemon,
    mount::MountMethod,
    mount_table::is_mounted,
    part,
    subprocess::run,
};
use model::{
    Name,
    resource::{Share, share::GANESHA_PORT},
    volume::shared_storage::{PartReport, Source},
};
use std::{
    io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
};

/// The directory from which exportfs(8) reads additional exports.
const EXPORTS_DIR: &str = "/etc/exports.d";

fn daemon(layout: &Layout) -> Daemon {
    Daemon(layout.run.join("ganesha/ganesha"))
}

fn require_data(share: &Share) -> io::Result<()> {
    if !is_mounted(Path::new(&share.export.disk))? {
        return Err(io::Error::other(format!("its disk is not mounted at {}", share.export.disk)));
    }
    Path::new(&share.path).is_dir().then_some(()).ok_or_else(|| io::Error::other("its directory is missing"))
}

fn clients(here: Context<'_>, share: &Share) -> Vec<Ipv4Addr> {
    share.clients.keys().chain([&share.server]).filter_map(|server| here.address(server).ok()).collect()
}

/// Exports the share if it is on this server, and returns its status.
pub fn serve(here: Context<'_>, share: &Share, export_all: impl FnOnce() -> io::Result<()>) -> Vec<PartReport> {
    let serve = || {
        let exported = if share.export.kernel { export_by_kernel(here, share) } else { export_all() };
        require_data(share).and(exported)?;
        here.connect(here.server, share.port()).map(|_| PartReport::default()).map_err(|_| match share.export.kernel {
            true => io::Error::other("the kernel's NFS server does not run"),
            false => daemon(here.layout).not_ready("nfs-ganesha"),
        })
    };
    (share.server == *here.server).then(|| part::report(share.port(), serve())).into_iter().collect()
}

/// Returns how to mount the share on this server, or `None` if it is not mounted here. The share's own server uses a bind mount,
/// because NFS over loopback can deadlock when memory is low.
pub fn client(here: Context<'_>, share: &Share) -> io::Result<Option<MountMethod>> {
    if share.server == *here.server {
        return Ok(require_data(share).ok().map(|()| MountMethod::Kernel { from: share.path.clone(), options: None }));
    } else if !share.is_mounted_on(here.server) {
        return Ok(None);
    }
    let (address, own, port) = (here.address(&share.server)?, here.address(here.server)?, share.port());
    let from = if share.export.kernel { format!("{address}:{}", share.path) } else { format!("{address}:/{}", here.name) };
    // Use a hard mount, because a soft one would lose writes when the server restarts.
    Ok(Some(MountMethod::Kernel {
        from,
        options: Some(format!("vers=4.2,hard,timeo=50,retrans=3,addr={address},port={port},clientaddr={own}")),
    }))
}

/// Runs nfs-ganesha with all of this server's shares, or stops it if there are none.
pub fn ensure_ganesha<'a>(layout: &Layout, all: impl Iterator<Item = Context<'a>>) -> io::Result<()> {
    let (daemon, exports): (_, String) = (daemon(layout), all.filter_map(export).collect());
    if exports.is_empty() {
        return daemon.stop();
    }
    // The recovery directory is persistent, so that clients can reclaim their locks after a reboot.
    let recovery = layout.state.join("ganesha");
    create_private_dir(&recovery)?;
    // Without `Allow_Set_Io_Flusher_Fail`, nfs-ganesha 6 exits on a server that lacks CAP_SYS_RESOURCE. Running as an I/O flusher
    // protects only NFS mounts over loopback, which Roost never creates. Older versions log the setting as unknown and ignore it.
    let general = format!(
        "NFS_CORE_PARAM {{
    Protocols = 4; NFS_Port = {GANESHA_PORT}; Enable_NLM = false; Enable_RQUOTA = false; Enable_UDP = false;
    Allow_Set_Io_Flusher_Fail = true;
}}
NFS_KRB5 {{ Active_krb5 = false; }}
NFSv4 {{ RecoveryRoot = {recovery:?}; Only_Numeric_Owners = true; }}
MDCACHE {{ Dir_Chunk = 0; }}
"
    );
    daemon.reload_with("conf", &(general + &exports))?;
    daemon.ensure(
        Command::new("ganesha.nfsd")
            .args(["-F", "-L", "STDERR", "-N", "NIV_WARN", "-f"])
            .arg(daemon.file("conf"))
            .arg("-p")
            .arg(daemon.file("pid")),
    )
}

/// Renders a share's nfs-ganesha `EXPORT` block. Caching is off, because containers on the share's own server bypass nfs-ganesha.
/// Root is not squashed, because images chown their data.
fn export(here: Context<'_>) -> Option<String> {
    let Source::Share(share) = &here.assigned.source else { return None };
    let (name, Share { number, path, .. }, clients) = (here.name, share, joined(clients(here, share), ", "));
    (share.server == *here.server && !share.export.kernel && require_data(share).is_ok()).then(|| {
        format!(
            "EXPORT {{
    Export_Id = {number}; Path = \"{path}\"; Pseudo = \"/{name}\"; FSAL {{ Name = VFS; }}
    Protocols = 4; SecType = sys; Squash = No_Root_Squash; Attr_Expiration_Time = 0; Access_Type = None;
    CLIENT {{ Clients = {clients}; Protocols = 4; Access_Type = RW; }}
}}
"
        )
    })
}

fn exports_file(name: &Name) -> PathBuf {
    Path::new(EXPORTS_DIR).join(format!("roost-{name}.exports"))
}

/// Returns the shares that Roost has exported through the kernel's NFS server.
pub fn kernel_exports() -> impl Iterator<Item = Name> {
    entries(Path::new(EXPORTS_DIR)).filter_map(|file| file.strip_prefix("roost-")?.strip_suffix(".exports")?.parse().ok())
}

fn export_by_kernel(here: Context<'_>, share: &Share) -> io::Result<()> {
    let entry = |client| format!("{client}(rw,sync,no_root_squash,no_subtree_check,mountpoint={})", share.export.disk);
    let line = format!("{} {}\n", share.path, joined(clients(here, share).into_iter().map(entry), " "));
    let (file, loaded) = (exports_file(here.name), here.file("exported"));
    if write_if_changed(&file, &line)? || !loaded.exists() {
        remove(&loaded)?;
        run(Command::new("exportfs").arg("-r"))?;
        write_if_changed(&loaded, "")?;
    }
    Ok(())
}

pub fn unexport_from_kernel(name: &Name) -> io::Result<()> {
    if exports_file(name).exists() {
        remove(&exports_file(name))?;
        is_kernel_nfs_running().then(|| run(Command::new("exportfs").arg("-r"))).transpose()?;
    }
    Ok(())
}
