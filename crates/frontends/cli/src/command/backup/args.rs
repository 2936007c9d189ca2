//! The arguments of `roost backup` and `roost restore`.

use super::window::parse_moment;
use crate::{
    command::login::prompt,
    output::{self, Format, ListArgs},
    parser::flags::DryRunArgs,
    resource::{DeleteArgs, ShowArgs},
    terminal,
};
use api::{
    Error, Name, Result, Span,
    backup::{BucketLookup, Location, Recovery, Subject, log::Moment, session::Access},
    resource::Backup,
};

use autopilot::BackupKeys as Keys;
use clap::{Args, Subcommand};
use std::net::IpAddr;

#[derive(Subcommand)]
pub enum Command {
    /// Back up a volume, container, job, database or the cluster on a schedule
    ///
    /// The first run starts immediately, followed by a test restore (a proof).
    ///
    /// Example: roost backup add cluster --to sftp:backup@nas:/roost --every 1d --keep 7
    #[command(alias = "create")]
    Add(AddArgs),
    /// Change the schedule, hooks or credentials of a backup
    ///
    /// Example: roost backup set blog --every 6h --keep 28
    Set(SetArgs),
    /// List backups, with the time of their last run and test restore
    ///
    /// The exit code is 1 if a backup is failing.
    ///
    /// Example: roost backup list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the settings of a backup, and the times to which it can restore a database
    ///
    /// Example: roost backup show blog
    Show(ShowArgs),
    /// List the restore points in a backup's repository
    ///
    /// Example: roost backup points blog
    Points {
        /// Name of the backup
        name: Name,
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Create a restore point now, test it, and remove expired ones
    ///
    /// Example: roost backup run blog
    Run(OperationArgs),
    /// Test that a backup can be restored
    ///
    /// Checks the repository, restores the newest point into a temporary container, and runs the container's check.
    ///
    /// Example: roost backup prove blog
    Prove(OperationArgs),
    /// Restore a volume, container, job, database, config, secret or file
    ///
    /// Example: roost backup restore blog --as blog-old
    Restore(RestoreArgs),
    /// Cancel a backup run, test restore or restore that is in progress
    ///
    /// Example: roost backup cancel blog
    Cancel {
        /// Name of the backup
        name: Name,
        #[command(flatten)]
        change: DryRunArgs,
    },
    /// Allow held restore points to expire
    ///
    /// When a volume loses its data, the last restore point that still contains the data is held, so that it does not expire.
    ///
    /// Example: roost backup release blog
    Release {
        /// Name of the backup
        name: Name,
        #[command(flatten)]
        change: DryRunArgs,
    },
    /// Remove expired restore points and unused data now
    ///
    /// This also works in a repository that is full.
    ///
    /// Example: roost backup prune blog
    Prune(OperationArgs),
    /// Remove restore points and their data for good
    ///
    /// Example: roost backup forget blog 4f2a91c7
    Forget {
        #[command(flatten)]
        work: OperationArgs,
        /// The IDs of the restore points
        #[arg(required = true, value_name = "ID")]
        points: Vec<String>,
        /// Also remove a point that is held, that is the last proven or complete one, or that another backup has saved
        #[arg(short, long)]
        force: bool,
    },
    /// Repair a backup's repository
    ///
    /// Reads all data, and takes corrupt files out of use, so that the next run saves their data again. A run does this by itself
    /// after a test restore has found damage.
    ///
    /// Example: roost backup repair blog
    Repair {
        #[command(flatten)]
        work: OperationArgs,
        /// First remove all locks. This can damage the repository if another machine still uses it
        #[arg(long)]
        unlock: bool,
    },
    /// Delete backups, but keep their repositories and restore points
    ///
    /// Example: roost backup delete blog
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Args)]
pub struct AddArgs {
    /// The data to back up: cluster, volume/NAME, container/NAME, job/NAME, db/NAME, or an unambiguous name
    pub subject: String,
    /// The repository: /path, sftp:user@host:/path or s3:https://host/bucket/path. It is created if it is missing
    #[arg(long, value_name = "REPOSITORY")]
    pub to: String,
    /// Name of the backup (default: the name of its subject)
    #[arg(short, long)]
    pub name: Option<Name>,
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub keys: KeyArgs,
    /// Do not start the schedule. The data to back up need not exist, so this gives access to another cluster's restore points
    #[arg(long)]
    pub paused: bool,
    /// Do not wait for the first run
    #[arg(long)]
    pub detach: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct SetArgs {
    /// Name of the backup
    pub name: Name,
    #[command(flatten)]
    pub settings: Settings,
    #[command(flatten)]
    pub keys: KeyArgs,
    /// Pause the schedule
    #[arg(long, conflicts_with = "resume")]
    pub pause: bool,
    /// Resume the schedule
    #[arg(long)]
    pub resume: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct Settings {
    /// Interval between runs (default for a new backup: 1d)
    #[arg(long, value_name = "DURATION")]
    every: Option<Span>,
    /// Number of restore points to keep (default for a new backup: 7)
    #[arg(long, value_name = "N")]
    keep: Option<u32>,
    /// Also keep one restore point per day for this many days (default for a new backup: 0)
    #[arg(long, value_name = "N")]
    keep_daily: Option<u32>,
    /// Also keep one restore point per week for this many weeks (default for a new backup: 0)
    #[arg(long, value_name = "N")]
    keep_weekly: Option<u32>,
    /// Also keep one restore point per month for this many months (default for a new backup: 0)
    #[arg(long, value_name = "N")]
    keep_monthly: Option<u32>,
    /// Minimum interval between test restores (default for a new backup: 0, which tests every run)
    #[arg(long, value_name = "DURATION")]
    prove_every: Option<Span>,
    /// Command to run in the container before its data is captured, or none
    #[arg(long, value_name = "COMMAND")]
    before: Option<String>,
    /// Command to run in the container after the capture, even if it failed, or none
    #[arg(long, value_name = "COMMAND")]
    after: Option<String>,
    /// Command to run in the temporary container of a test restore instead of its health check, or none
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Timeout for a hook, a check, or a container's freeze (default for a new backup: 5m)
    #[arg(long, value_name = "DURATION")]
    hook_timeout: Option<Span>,
    /// Timeout for a run, a test restore or a restore (default for a new backup: 1d)
    #[arg(long, value_name = "DURATION")]
    timeout: Option<Span>,
    /// For a database: also save its log every 30 seconds, so that it can be restored to any second
    #[arg(long, conflicts_with = "no_continuous")]
    continuous: bool,
    /// Stop saving the database's log
    #[arg(long)]
    no_continuous: bool,
}

impl Settings {
    pub fn apply(&self, spec: &mut Backup) {
        spec.every = self.every.unwrap_or(spec.every);
        spec.keep = self.keep.unwrap_or(spec.keep);
        spec.keep_daily = self.keep_daily.unwrap_or(spec.keep_daily);
        spec.keep_weekly = self.keep_weekly.unwrap_or(spec.keep_weekly);
        spec.keep_monthly = self.keep_monthly.unwrap_or(spec.keep_monthly);
        spec.prove_every = self.prove_every.unwrap_or(spec.prove_every);
        spec.hooks.before = self.before.clone().or(spec.hooks.before.take());
        spec.hooks.after = self.after.clone().or(spec.hooks.after.take());
        spec.hooks.check = self.check.clone().or(spec.hooks.check.take());
        spec.hook_timeout = self.hook_timeout.unwrap_or(spec.hook_timeout);
        spec.timeout = self.timeout.unwrap_or(spec.timeout);
        spec.continuous = self.continuous || spec.continuous && !self.no_continuous;
    }
}

#[derive(Args)]
pub struct OperationArgs {
    /// Name of the backup
    pub name: Name,
    /// Return as soon as the operation has started
    #[arg(long)]
    pub detach: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub work: OperationArgs,
    /// The restore point (default: the newest)
    #[arg(long, value_name = "ID")]
    pub point: Option<String>,
    /// For a continuous backup: restore what was committed before this time, as in '2027-01-02 14:03', 10m or latest
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    pub at: Option<Moment>,
    /// Like --at, with the start of a revision of the database's stack or application (default: the last deployment)
    #[arg(long, value_name = "REVISION", conflicts_with = "at")]
    pub before_deployment: Option<Option<u32>>,
    /// Restore only this object: volume/NAME, container/NAME, job/NAME, db/NAME, config/NAME or secret/NAME
    #[arg(long, value_name = "SUBJECT")]
    pub only: Option<Subject>,
    /// The server that the data was saved from, if several servers had it
    #[arg(long, value_name = "SERVER")]
    pub from: Option<Name>,
    /// Restore under this name, and leave the original untouched
    #[arg(long = "as", value_name = "NAME")]
    pub beside: Option<Name>,
    /// The server to restore to (default: the object's current or last server)
    #[arg(long)]
    pub server: Option<Name>,
    /// Overwrite the existing object. Its containers must be stopped, except when restoring a file, config or secret
    #[arg(long)]
    pub replace: bool,
    /// For a container or job: keep the volumes that exist, and restore only the missing ones
    #[arg(long)]
    pub keep_volumes: bool,
    /// Restore only this file or directory of a volume. For a container or job, give the path inside the container
    #[arg(long)]
    pub path: Option<String>,
    /// Restore the file or directory from --path to this path (default: its original path)
    #[arg(long, value_name = "PATH", requires = "path")]
    pub to: Option<String>,
}

#[derive(Args, Clone)]
pub struct KeyArgs {
    /// A file with the repository's passphrase, or - for standard input
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<String>,
    /// For SFTP: a private key without a passphrase (default: root's keys)
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<String>,
    /// For SFTP: a known_hosts file with the server's key (default: root's file)
    #[arg(long, value_name = "FILE")]
    known_hosts: Option<String>,
    /// For S3: an AWS credentials file with a default profile (default: root's file, or the machine's role)
    #[arg(long, value_name = "FILE")]
    s3_credentials: Option<String>,
    /// For S3: the bucket's region, or '' to ask the server (default: ask the server)
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// For S3: how requests name the bucket: dns for bucket.host, path for host/bucket, or auto (default: auto)
    #[arg(long, value_name = "STYLE")]
    s3_lookup: Option<BucketLookup>,
}

impl KeyArgs {
    pub fn read(&self, repository: &str) -> Result<Keys> {
        let location = Location::parse(repository)?;
        if (self.ssh_key.is_some() || self.known_hosts.is_some()) && !matches!(location, Location::Sftp { .. }) {
            return Err(Error::usage("--ssh-key and --known-hosts need an SFTP repository"));
        }
        if self.s3_credentials.is_some() && location != Location::S3 {
            return Err(Error::usage("--s3-credentials needs an S3 repository"));
        }
        if (self.s3_region.is_some() || self.s3_lookup.is_some()) && location != Location::S3 {
            return Err(Error::usage("--s3-region and --s3-lookup need an S3 repository"));
        }
        let read =
            |file: &Option<String>| file.as_deref().map(|file| trim_non_empty(file, &crate::input::text(file)?)).transpose();
        let passphrase = self.passphrase_file.as_deref().map(|file| trim_non_empty(file, &crate::input::passphrase(file)?));
        let credentials = read(&self.ssh_key)?.or(read(&self.s3_credentials)?);
        Ok(Keys {
            passphrase: passphrase.transpose()?,
            credentials,
            known_hosts: read(&self.known_hosts)?,
            s3_region: self.s3_region.clone(),
            s3_lookup: self.s3_lookup,
        })
    }
}

/// Trims the contents of a file. Fails if the result is empty.
fn trim_non_empty(file: &str, text: &str) -> Result<String> {
    match text.trim() {
        "" => Err(Error::usage(format!("{} is empty", crate::input::name(file)))),
        text => Ok(text.to_owned()),
    }
}

impl KeyArgs {
    /// Like [`Self::read`], but prompts for the passphrase unless a file has it. With `twice`, the user must type it again.
    pub async fn read_or_prompt(&self, repository: &str, twice: bool) -> Result<Keys> {
        let keys = self.read(repository)?;
        if keys.passphrase.is_some() {
            return Ok(keys);
        }
        if !terminal::is_interactive() {
            return Err(Error::usage("there is no terminal to ask for the passphrase: give --passphrase-file"));
        }
        let passphrase = prompt("Passphrase of the repository: ", true).await?;
        if twice && prompt("Repeat the passphrase: ", true).await? != passphrase {
            return Err(Error::usage("the two passphrases differ: nothing was changed"));
        }
        Ok(Keys { passphrase: Some(passphrase), ..keys })
    }
}

/// Rebuild a whole cluster on this machine from its backup
///
/// Roost must not be running on this machine yet. The state, secrets, images, containers and volumes are restored.
///
/// Example: roost restore /mnt/backups/roost
#[derive(Args, Clone)]
pub struct RecoveryArgs {
    /// The repository: /path, sftp:user@host:/path or s3:https://host/bucket/path
    repository: String,
    /// The restore point (default: the newest). A dry run lists them
    #[arg(long, value_name = "ID")]
    point: Option<String>,
    /// Replace only this server. By default, this machine gets the data of all servers and becomes the only server
    #[arg(long)]
    server: Option<Name>,
    /// Restore the data of all servers even if some of them are still reachable
    #[arg(long, conflicts_with = "server")]
    all: bool,
    /// Address at which other servers reach this one (default: detected automatically)
    #[arg(long, value_name = "IP")]
    advertise: Option<IpAddr>,
    /// The manager's address, if it has changed since the backup
    #[arg(long, value_name = "IP", requires = "server")]
    manager: Option<IpAddr>,
    #[command(flatten)]
    keys: KeyArgs,
    /// Print what would be restored without restoring it; exits with 2 unless there is an error
    #[arg(long)]
    dry_run: bool,
}

impl RecoveryArgs {
    /// Reads the key files, prompts for the passphrase if necessary, and returns the recovery request.
    pub fn read(self) -> Result<Recovery> {
        let Self { repository, point, server, all, advertise, manager, keys, dry_run } = self;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Error::failed(format!("no runtime: {error}")))?;
        let keys = runtime.block_on(keys.read_or_prompt(&repository, false));
        runtime.shutdown_background();
        let Keys { passphrase, credentials, known_hosts, s3_region, s3_lookup } = keys?;
        let access =
            Access { repository, passphrase: passphrase.unwrap_or_default(), credentials, known_hosts, s3_region, s3_lookup };
        Ok(Recovery { access, point, server, all, advertise, manager, dry_run })
    }
}
