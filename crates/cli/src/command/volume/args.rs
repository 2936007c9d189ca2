//! The commands about volumes, and their flags.

use crate::{
    output::{self, Format, ListArgs},
    parser::{flags::DryRunArgs, values::PairArg},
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
    /// List the copies of a volume and their ages. The exit code is 1 if something is wrong
    ///
    /// Example: roost volume copies db
    Copies(VolumeItemsArgs),
    Failover(FailoverArgs),
    Delete(DeleteArgs),
    Prune(PruneArgs),
}

/// Create a volume
///
/// Without flags it is a directory on the server of the first container that mounts it.
///
/// Example: roost volume add db --server s2 --size 10G
#[derive(Args)]
#[command(visible_alias = "create")]
pub struct AddArgs {
    /// Its name [default: a random one]
    #[arg(value_name = "NAME")]
    pub new: Option<String>,
    /// Its name, as older versions of docker take it
    #[arg(long, hide = true, conflicts_with = "new")]
    pub name: Option<String>,
    /// The server that holds it
    #[arg(long)]
    pub server: Option<Name>,
    /// dir, btrfs, nfs, gluster or moosefs [default: dir, or btrfs with --size]
    #[arg(short, long)]
    pub driver: Option<Driver>,
    /// The share or pool that a shared volume is in
    #[arg(long, value_name = "NAME")]
    pub source: Option<Name>,
    /// Limit its size, including its snapshots
    #[arg(long)]
    pub size: Option<Bytes>,
    /// Owner of its top directory [default: as in the first container's image]
    #[arg(long, value_name = "UID[:GID]", value_parser = parse_owner)]
    pub owner: Option<(u32, Option<u32>)>,
    /// Permissions of its top directory, as in 0750
    #[arg(long, value_parser = parse_mode)]
    pub mode: Option<u32>,
    /// A label
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub label: Vec<String>,
    /// An option as in docker: size=10G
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
    /// Keep the data on so many servers, including the holder: 1 to 3
    #[arg(long, value_name = "N")]
    copies: Option<u8>,
    /// Keep a copy on this server
    #[arg(long, value_name = "SERVER")]
    copy_on: Vec<Name>,
    /// An automatic fail-over may lose the writes of this time [default: 60s]
    #[arg(long, value_name = "DURATION")]
    rpo: Option<Span>,
    /// A holder that is cut off stops its containers within this time [default: 15s, or a third of --rpo]
    #[arg(long, value_name = "DURATION")]
    lease: Option<Span>,
    /// Take a snapshot so often; 0 ends the schedule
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
    /// Which server's, when several have one of this name
    #[arg(long)]
    pub server: Option<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct WaitFlags {
    /// Return at once; the work goes on
    #[arg(long)]
    pub detach: bool,
    /// Wait no longer than this; the work goes on
    #[arg(long, default_value = "24h", value_name = "DURATION")]
    pub timeout: Span,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// List volumes, the server that each is on, and who uses it
///
/// Beside the columns, the filters dangling=true and label=key[=value] work as in docker.
///
/// Example: roost volume list
#[derive(Args)]
#[command(visible_alias = "ls")]
pub struct VolumeListArgs {
    /// A Go template, as in docker: {{.Name}}
    #[arg(long, value_name = "TEMPLATE")]
    pub format: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Show a volume: its driver, room, copies and problems
///
/// Example: roost volume show db
#[derive(Args)]
pub struct ShowArgs {
    /// The volume
    pub volume: String,
    /// Which server's, when several have one of this name
    #[arg(long)]
    pub server: Option<Name>,
    /// How to show it
    #[arg(short, long, default_value = "table", value_parser = output::format_parser(output::TEXT_FORMATS))]
    pub output: Format,
}

/// Show volumes as docker does
///
/// Example: roost volume inspect db
#[derive(Args)]
pub struct InspectArgs {
    /// Their names
    #[arg(required = true)]
    pub names: Vec<String>,
    /// Which server's, when several have one of this name
    #[arg(long)]
    pub server: Option<Name>,
    /// A Go template: {{.Mountpoint}}
    #[arg(short, long, value_name = "TEMPLATE")]
    pub format: Option<String>,
}

/// Change the copies or the snapshot schedule of a volume
///
/// Its containers are restarted when it gets its first copy or loses its last.
///
/// Example: roost volume set db --copies 2 --rpo 60s
#[derive(Args)]
pub struct SetArgs {
    /// The volume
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
    /// The volume
    pub volume: String,
    /// Its new size
    pub size: Bytes,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Move a volume to another server, with its snapshots and with all that mounts it
///
/// The data is copied while the containers run. They are stopped only for the last changes.
///
/// Example: roost volume move db s3
#[derive(Args)]
pub struct MoveArgs {
    /// The volume
    pub volume: String,
    /// The target
    #[arg(required_unless_present = "cancel")]
    pub server: Option<Name>,
    /// Cancel the move that is under way
    #[arg(long, conflicts_with = "server")]
    pub cancel: bool,
    /// Send at most so many bytes per second, as in 20M
    #[arg(long, value_name = "SIZE")]
    pub bwlimit: Option<Bytes>,
    /// Let bind mounts show the new server's own files
    #[arg(long)]
    pub skip_binds: bool,
    /// Copy nothing: the data is on the target already, and the holder has none
    #[arg(long)]
    pub adopt: bool,
    #[command(flatten)]
    pub waiting: WaitFlags,
}

/// Take a snapshot of a volume. Its containers are frozen for a moment
///
/// Example: roost volume snapshot db before-upgrade --expire 7d
#[derive(Args)]
pub struct SnapshotArgs {
    /// The volume
    pub volume: String,
    /// The snapshot's name [default: snap0, snap1 and so on]
    pub snapshot: Option<String>,
    /// Delete it after this time
    #[arg(long, value_name = "DURATION")]
    pub expire: Option<Span>,
    #[command(flatten)]
    pub on: VolumeChangeArgs,
}

#[derive(Args)]
pub struct VolumeItemsArgs {
    /// The volume
    pub volume: String,
    /// Which server's, when several have one of this name
    #[arg(long)]
    pub server: Option<Name>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Restore a snapshot, in place or as a new volume
///
/// In place, the containers are restarted, and the replaced data is kept as a snapshot for a day.
///
/// Example: roost volume restore db before-upgrade
#[derive(Args)]
pub struct RestoreArgs {
    /// The volume, or VOLUME@SNAPSHOT
    pub volume: String,
    /// The snapshot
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
    /// The volume, or VOLUME@SNAPSHOT
    pub volume: String,
    /// The new volume
    pub new: String,
    #[command(flatten)]
    pub on: VolumeChangeArgs,
}

/// Fail over to a copy that is older than the declared loss
///
/// It is refused while the holder may still be writing.
///
/// Example: roost volume failover db --accept-loss 5m
#[derive(Args)]
pub struct FailoverArgs {
    /// The volume
    pub volume: String,
    /// Accept that the writes of this time are lost
    #[arg(long, value_name = "DURATION")]
    pub accept_loss: Option<Span>,
    #[command(flatten)]
    pub waiting: WaitFlags,
}

/// Delete volumes that nobody uses, with their copies and snapshots, or delete single snapshots
///
/// Example: roost volume delete data db@snap0
#[derive(Args)]
#[command(visible_alias = "rm", alias = "remove")]
pub struct DeleteArgs {
    /// Volumes, or VOLUME@SNAPSHOT
    #[arg(required = true)]
    pub names: Vec<String>,
    /// Ignore those that do not exist
    #[arg(short, long)]
    pub force: bool,
    #[command(flatten)]
    pub on: VolumeChangeArgs,
}

/// Delete the volumes that no container or job mounts, not even a stopped one
///
/// Example: roost volume prune --all --force
#[derive(Args)]
pub struct PruneArgs {
    /// Include named volumes; without this nothing is deleted
    #[arg(short, long)]
    pub all: bool,
    /// Do it; without this they are only named
    #[arg(short, long)]
    pub force: bool,
    /// Only those with a label: label=key, label=key=value
    #[arg(long, value_name = "KEY=VALUE")]
    pub filter: Vec<PairArg>,
    #[command(flatten)]
    pub change: DryRunArgs,
}
