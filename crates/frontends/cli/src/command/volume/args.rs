//! The `roost volume` subcommands and their arguments.

use crate::{
    output::{self, Format, ListArgs},
    parser::{
        flags::{DryRunArgs, NoTrashArgs},
        values::PairArg,
    },
};
use api::{
    Bytes, Error, Name, Result, Span,
    volume::{Driver, request::VolumeSettings},
};
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub enum VolumeCommand {
    Add(Box<AddArgs>),
    List(VolumeListArgs),
    Show(ShowArgs),
    Inspect(InspectArgs),
    Set(SetArgs),
    Grow(GrowArgs),
    Move(MoveArgs),
    Snapshot(SnapshotArgs),
    /// List the snapshots of a volume
    ///
    /// Example: roost volume snapshots db
    Snapshots(VolumeItemsArgs),
    Restore(RestoreArgs),
    Clone(CloneArgs),
    /// List the copies of a volume and their ages
    ///
    /// The exit code is 1 if the volume has a problem.
    ///
    /// Example: roost volume copies db
    Copies(VolumeItemsArgs),
    Failover(FailoverArgs),
    Delete(DeleteArgs),
    Prune(PruneArgs),
}

/// Create a volume
///
/// Without flags, the volume is a directory on the server of the first container that mounts it.
///
/// Example: roost volume add db --server s2 --size 10G
#[derive(Args)]
#[command(visible_alias = "create")]
pub struct AddArgs {
    /// Name of the volume [default: a random name]
    #[arg(value_name = "NAME")]
    pub new: Option<String>,
    /// Name of the volume, in the syntax of older Docker versions
    #[arg(long, hide = true, conflicts_with = "new")]
    pub name: Option<String>,
    /// The server that stores the volume
    #[arg(long)]
    pub server: Option<Name>,
    /// Storage driver: dir, btrfs, nfs, gluster or moosefs [default: dir, or btrfs with --size]
    #[arg(short, long)]
    pub driver: Option<Driver>,
    /// The share or pool that stores a shared volume
    #[arg(long, value_name = "NAME")]
    pub source: Option<Name>,
    /// Size limit of the volume, including its snapshots
    #[arg(long)]
    pub size: Option<Bytes>,
    /// Owner of the volume's root directory [default: as in the first container's image]
    #[arg(long, value_name = "UID[:GID]", value_parser = parse_owner)]
    pub owner: Option<(u32, Option<u32>)>,
    /// Permissions of the volume's root directory, such as 0750
    #[arg(long, value_parser = parse_mode)]
    pub mode: Option<u32>,
    /// Set a label on the volume
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub label: Vec<String>,
    /// Set an option in Docker's syntax: size=10G, or o=bind with device=/path for a directory of the server
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub opt: Vec<PairArg>,
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub change: DryRunArgs,
}

fn parse_owner(text: &str) -> Result<(u32, Option<u32>)> {
    let (uid, gid) = text.split_once(':').map_or((text, None), |(uid, gid)| (uid, Some(gid)));
    let both = uid.parse().ok().zip(gid.map(str::parse).transpose().ok());
    both.ok_or_else(|| Error::usage(format!("{text:?} is not an owner: use numbers, as in 999:999")))
}

fn parse_mode(text: &str) -> Result<u32> {
    u32::from_str_radix(text, 8).map_err(|_| Error::usage(format!("{text:?} is not a mode: use octal digits, as in 0750")))
}

#[derive(Args)]
pub struct Settings {
    /// Number of servers that store the data, from 1 to 3, including the holder (the server that writes it)
    #[arg(long, value_name = "N")]
    copies: Option<u8>,
    /// Keep a copy on this server
    #[arg(long, value_name = "SERVER")]
    copy_on: Vec<Name>,
    /// Maximum period of writes that an automatic fail-over may lose [default: 60s]
    #[arg(long, value_name = "DURATION")]
    rpo: Option<Span>,
    /// Time within which the server that writes the volume stops its containers if it is disconnected; overload can lengthen it
    /// [default: 15s, or a third of --rpo]
    #[arg(long, value_name = "DURATION")]
    lease: Option<Span>,
    /// Interval between scheduled snapshots; 0 removes the schedule
    #[arg(long, value_name = "DURATION")]
    snapshot_every: Option<Span>,
    /// Delete scheduled snapshots after this time [default: 7 intervals]
    #[arg(long, value_name = "DURATION")]
    snapshot_expire: Option<Span>,
}

impl From<Settings> for VolumeSettings {
    fn from(Settings { copies, copy_on, rpo, lease, snapshot_every, snapshot_expire }: Settings) -> Self {
        Self { size: None, copies, copy_on, rpo, lease, snapshot_every, snapshot_expire }
    }
}

#[derive(Args)]
pub struct VolumeChangeArgs {
    /// The volume's server, if several servers have a volume of this name
    #[arg(long)]
    pub server: Option<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct WaitFlags {
    /// Return immediately, and let the operation continue in the background
    #[arg(long)]
    pub detach: bool,
    /// Maximum time to wait; the operation continues after that
    #[arg(long, default_value = "24h", value_name = "DURATION")]
    pub timeout: Span,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// List volumes with their servers and the containers that use them
///
/// Besides the table's columns, the filters dangling=true and label=key[=value] work as in Docker.
///
/// Example: roost volume list
#[derive(Args)]
#[command(visible_alias = "ls")]
pub struct VolumeListArgs {
    /// Format each volume with a Go template, such as {{.Name}}
    #[arg(long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Show a volume's driver, free space, copies and problems
///
/// Example: roost volume show db
#[derive(Args)]
pub struct ShowArgs {
    /// Name of the volume
    pub volume: String,
    /// The volume's server, if several servers have a volume of this name
    #[arg(long)]
    pub server: Option<Name>,
    /// Output format
    #[arg(short, long, default_value = "table", value_parser = output::format_parser(output::TEXT_FORMATS))]
    pub output: Format,
}

/// Print volumes as JSON, in the format of docker volume inspect
///
/// Example: roost volume inspect db
#[derive(Args)]
pub struct InspectArgs {
    /// Names of the volumes
    #[arg(required = true)]
    pub names: Vec<String>,
    /// The volume's server, if several servers have a volume of this name
    #[arg(long)]
    pub server: Option<Name>,
    /// Format each volume with a Go template, such as {{.Mountpoint}}
    #[arg(short, long, value_name = "TEMPLATE")]
    pub format: Option<String>,
}

/// Change the copies or the snapshot schedule of a volume
///
/// The volume's containers are restarted when it gets its first copy or loses its last.
///
/// Example: roost volume set db --copies 2 --rpo 60s
#[derive(Args)]
pub struct SetArgs {
    /// Name of the volume
    pub volume: String,
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub waiting: WaitFlags,
}

/// Raise the size limit of a volume while it is in use
///
/// Example: roost volume grow db 20G
#[derive(Args)]
pub struct GrowArgs {
    /// Name of the volume
    pub volume: String,
    /// The new size limit
    pub size: Bytes,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Move a volume to another server, with its snapshots and the containers that mount it
///
/// The data is copied while the containers run. They are stopped only for the last changes.
///
/// Example: roost volume move db s3
#[derive(Args)]
pub struct MoveArgs {
    /// Name of the volume
    pub volume: String,
    /// The target server
    #[arg(required_unless_present = "cancel")]
    pub server: Option<Name>,
    /// Cancel the move that is in progress
    #[arg(long, conflicts_with = "server")]
    pub cancel: bool,
    /// Limit the transfer rate to this many bytes per second, such as 20M
    #[arg(long, value_name = "SIZE")]
    pub bwlimit: Option<Bytes>,
    /// Do not copy bind mounts; they then show the new server's own files
    #[arg(long)]
    pub skip_binds: bool,
    /// Copy nothing, because the data is already on the target server and the current one has none
    #[arg(long)]
    pub adopt: bool,
    #[command(flatten)]
    pub waiting: WaitFlags,
}

/// Take a snapshot of a volume
///
/// The volume's containers are frozen briefly.
///
/// Example: roost volume snapshot db before-upgrade --expire 7d
#[derive(Args)]
pub struct SnapshotArgs {
    /// Name of the volume
    pub volume: String,
    /// The snapshot's name [default: snap0, snap1 and so on]
    pub snapshot: Option<String>,
    /// Delete the snapshot after this time
    #[arg(long, value_name = "DURATION")]
    pub expire: Option<Span>,
    #[command(flatten)]
    pub on: VolumeChangeArgs,
}

#[derive(Args)]
pub struct VolumeItemsArgs {
    /// Name of the volume
    pub volume: String,
    /// The volume's server, if several servers have a volume of this name
    #[arg(long)]
    pub server: Option<Name>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Restore a snapshot, in place or as a new volume
///
/// Restoring in place restarts the volume's containers, and keeps the replaced data as a snapshot in the trash.
///
/// Example: roost volume restore db before-upgrade
#[derive(Args)]
pub struct RestoreArgs {
    /// The volume, or VOLUME@SNAPSHOT
    pub volume: String,
    /// Name of the snapshot
    pub snapshot: Option<String>,
    /// Create a new volume of this name instead
    #[arg(long = "as", value_name = "NAME")]
    pub beside: Option<String>,
    #[command(flatten)]
    pub on: VolumeChangeArgs,
}

/// Create a volume with the data of another, on the same server
///
/// Example: roost volume clone db db-test
#[derive(Args)]
pub struct CloneArgs {
    /// The volume to copy, or VOLUME@SNAPSHOT
    pub volume: String,
    /// Name of the new volume
    pub new: String,
    #[command(flatten)]
    pub on: VolumeChangeArgs,
}

/// Fail over to a copy that is older than the volume's --rpo allows
///
/// This is refused while the volume's current server may still be writing.
///
/// Example: roost volume failover db --accept-loss 5m
#[derive(Args)]
pub struct FailoverArgs {
    /// Name of the volume
    pub volume: String,
    /// Accept the loss of up to this period of writes
    #[arg(long, value_name = "DURATION")]
    pub accept_loss: Option<Span>,
    #[command(flatten)]
    pub waiting: WaitFlags,
}

/// Delete unused volumes with their copies and snapshots, or delete single snapshots
///
/// A volume goes to the trash, from which `roost trash restore` brings it back. A single snapshot is deleted at once.
///
/// Example: roost volume delete data db@snap0
#[derive(Args)]
#[command(visible_alias = "rm", alias = "remove")]
pub struct DeleteArgs {
    /// Volumes, or VOLUME@SNAPSHOT
    #[arg(required = true)]
    pub names: Vec<String>,
    /// Ignore volumes and snapshots that do not exist
    #[arg(short, long)]
    pub force: bool,
    #[command(flatten)]
    pub on: VolumeChangeArgs,
    #[command(flatten)]
    pub trash: NoTrashArgs,
}

/// Delete the volumes that no container or job mounts, not even a stopped one
///
/// Example: roost volume prune --all --force
#[derive(Args)]
pub struct PruneArgs {
    /// Include named volumes; without this nothing is deleted
    #[arg(short, long)]
    pub all: bool,
    /// Delete the volumes; without this flag, they are only listed
    #[arg(short, long)]
    pub force: bool,
    /// Delete only volumes with this label: label=key, label=key=value
    #[arg(long, value_name = "KEY=VALUE")]
    pub filter: Vec<PairArg>,
    #[command(flatten)]
    pub change: DryRunArgs,
    #[command(flatten)]
    pub trash: NoTrashArgs,
}
