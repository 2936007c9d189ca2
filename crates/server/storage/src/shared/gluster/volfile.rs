//! Renders volfiles, which describe the stacks of translators that GlusterFS's programs run. It does no I/O.

use crate::shared::{
    context::{Context, joined},
    heal_index::INDICES,
};
use model::resource::{
    Pool,
    pool::{Part, REPLICA_SET_SIZE},
};
use std::net::Ipv4Addr;

/// The name of the GlusterFS volume in every pool. It is part of attributes on the bricks, and must never change.
pub const VOLUME: &str = "pool";
/// GlusterFS's ping timeout in seconds, instead of its default of 42. Writes stall for up to twice this time when a brick
/// disappears.
const PING_TIMEOUT: u8 = 5;

pub fn id(here: Context<'_>) -> u128 {
    here.assigned.created.0.into()
}

fn id_option(here: Context<'_>) -> String {
    format!("volume-id 00000000-0000-0000-{:04x}-{:012x}", id(here) >> 48, id(here) & 0xffff_ffff_ffff)
}

pub fn directory(part: &Part) -> String {
    format!("{}/brick", part.path)
}

/// Returns the name under which other bricks record pending changes for the brick at `index`. A brick that replaces it keeps the
/// same name.
pub fn client_name(index: usize) -> String {
    format!("{VOLUME}-client-{index}")
}

pub fn set_name(index: usize) -> String {
    format!("{VOLUME}-replicate-{}", index / REPLICA_SET_SIZE)
}

/// Returns the name under which a brick is exported. A replacement brick gets another name, which makes clients reconnect.
fn export_name(part: &Part) -> String {
    format!("/part-{}", part.port)
}

fn translator(name: &str, kind: &str, below: &str, options: &[&str]) -> String {
    let options: String = options.iter().map(|option| format!("    option {option}\n")).collect();
    let below = if below.is_empty() { String::new() } else { format!("    subvolumes {below}\n") };
    format!("volume {name}\n    type {kind}\n{options}{below}end-volume\n\n")
}

/// Renders a GlusterFS translator (one module of a volfile) with TCP options that close a connection soon after its peer
/// disappears. A brick releases a client's locks only when the connection closes.
fn tcp_translator(name: &str, kind: &str, below: &str, options: &[&str]) -> String {
    let timeout = format!("transport.tcp-user-timeout {}", 2 * PING_TIMEOUT);
    let tcp = [
        "transport-type tcp",
        "transport.address-family inet",
        "transport.socket.keepalive-time 4",
        "transport.socket.keepalive-interval 2",
        &timeout,
    ];
    translator(name, kind, below, &[&tcp, options].concat())
}

pub fn brick(here: Context<'_>, pool: &Pool, index: usize) -> String {
    let (part, id) = (&pool.parts[index], id_option(here));
    let (directory, export, is_arbiter) = (directory(part), export_name(part), pool.is_arbiter(index));
    let watched = format!("xattrop-pending-watchlist trusted.afr.{VOLUME}-");
    let allowed = format!("auth.addr.{export}.allow {}", joined(here.assigned.addresses.values(), ","));
    [
        translator("posix", "storage/posix", "", &[&format!("directory {directory}"), &id, "fips-mode-rchecksum on"]),
        if is_arbiter { translator("arbiter", "features/arbiter", "posix", &[]) } else { String::new() },
        translator("acl", "features/access-control", if is_arbiter { "arbiter" } else { "posix" }, &[]),
        translator("locks", "features/locks", "acl", &[]),
        translator("upcall", "features/upcall", "locks", &[]),
        translator("threads", "performance/io-threads", "upcall", &[]),
        translator(
            "index",
            "features/index",
            "threads",
            &[&format!("index-base {directory}/{INDICES}"), "xattrop-dirty-watchlist trusted.afr.dirty", &watched],
        ),
        translator(&export, "debug/io-stats", "index", &[&id]),
        tcp_translator(
            "server",
            "protocol/server",
            &export,
            &[&format!("transport.socket.listen-port {}", part.port), &format!("auth-path {export}"), &allowed],
        ),
    ]
    .concat()
}

/// Renders the replica set that contains the brick at `index`. Writes need a majority of the set's bricks.
pub fn replica_set(here: Context<'_>, pool: &Pool, index: usize, more: &[&str]) -> String {
    let members = Pool::replica_set(index);
    let client = |index: usize| {
        let part = &pool.parts[index];
        // A brick whose server has left the cluster keeps its position, with an address that can never respond.
        let host = format!("remote-host {}", here.address(&part.server).unwrap_or(Ipv4Addr::BROADCAST));
        let (port, export) = (format!("remote-port {}", part.port), format!("remote-subvolume {}", export_name(part)));
        tcp_translator(
            &client_name(index),
            "protocol/client",
            "",
            &[&host, &port, &export, &format!("ping-timeout {PING_TIMEOUT}")],
        )
    };
    let names: Vec<_> = members.clone().map(client_name).collect();
    let (blamed, id) = (format!("afr-pending-xattr {}", names.join(",")), id_option(here));
    let mut options = [&["quorum-type auto", &blamed, &id], more].concat();
    options.extend(pool.is_arbiter(REPLICA_SET_SIZE - 1).then_some("arbiter-count 1"));
    members.map(client).chain([translator(&set_name(index), "cluster/replicate", &names.join(" "), &options)]).collect()
}

pub fn self_heal_daemon(here: Context<'_>, pool: &Pool, index: usize) -> String {
    let options = [
        "iam-self-heal-daemon yes",
        "self-heal-daemon enable",
        "data-self-heal on",
        "metadata-self-heal on",
        "entry-self-heal on",
        "heal-timeout 5",
        "shd-max-threads 4",
    ];
    replica_set(here, pool, index, &options) + &translator("glustershd", "debug/io-stats", &set_name(index), &[])
}

/// Renders the volfile for mounting the pool. It makes lookups query every replica set, because files are not moved when the pool
/// grows. It also makes `close` wait for earlier writes.
pub fn mount(here: Context<'_>, pool: &Pool) -> String {
    let sets = (0..pool.parts.len()).step_by(REPLICA_SET_SIZE);
    let above = [
        translator("dht", "cluster/distribute", &joined(sets.clone().map(set_name), " "), &["lookup-optimize off"]),
        translator("utime", "features/utime", "dht", &[]),
        translator("write-behind", "performance/write-behind", "utime", &["flush-behind off"]),
        translator("md-cache", "performance/md-cache", "write-behind", &["cache-posix-acl on"]),
        translator(VOLUME, "debug/io-stats", "md-cache", &[]),
    ];
    sets.map(|index| replica_set(here, pool, index, &[])).chain(above).collect()
}
