//! `roost pool`: manages replicated storage pools on GlusterFS and MooseFS.

use crate::{
    client::change::{Route, apply_change},
    output::ListArgs,
    parser::flags::DryRunArgs,
    resource::{
        self, ResourceRef,
        shared_storage::{self, DeleteArgs, ShowArgs},
    },
};
use api::{
    Error, Name, Result,
    resource::{
        Kind, Pool,
        pool::{Part, PoolType, Promotion},
    },
};
use clap::{Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Create a replicated file system from directories on several servers
    ///
    /// Each directory is a part of the pool. GlusterFS needs parts in sets of three. With --replicas 2 the third of each set is
    /// an arbiter, which stores no data. MooseFS runs its master on the first part, and metaloggers on the others.
    ///
    /// Example: roost pool add tank gluster s1:/srv/tank s2:/srv/tank s3:/srv/tank
    Add {
        #[command(flatten)]
        pool: PoolArgs,
        /// The file system: gluster or moosefs
        #[arg(value_name = "TYPE")]
        kind: PoolType,
        /// The pool's directories, which must be empty or not exist yet
        #[arg(required = true, value_name = "SERVER:PATH")]
        parts: Vec<Part>,
        /// Copies of each file [default: 3 for gluster, 2 for moosefs]
        #[arg(long, value_name = "N")]
        replicas: Option<u8>,
    },
    /// List pools
    ///
    /// Example: roost pool list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a pool with the health of its parts
    ///
    /// Example: roost pool show tank
    Show(ShowArgs),
    /// Add parts to a pool while it is in use
    ///
    /// Example: roost pool grow tank s4:/srv/tank s5:/srv/tank s6:/srv/tank
    Grow {
        #[command(flatten)]
        pool: PoolArgs,
        /// The new directories, which must be empty, missing, or former parts of the pool; for gluster, in sets of three
        #[arg(required = true, value_name = "SERVER:PATH")]
        parts: Vec<Part>,
    },
    /// Replace a part whose server or disk is lost
    ///
    /// The pool copies the data to the new part. The command is refused unless the other parts have the old one's data.
    ///
    /// Example: roost pool replace tank s3 s4:/srv/tank
    Replace {
        #[command(flatten)]
        pool: PoolArgs,
        /// The part to replace: SERVER, or SERVER:PATH
        old: String,
        /// The new directory, which must be empty, missing, or a former part of the pool
        #[arg(value_name = "SERVER:PATH")]
        new: Part,
    },
    /// Promote the most up-to-date metalogger of a MooseFS pool whose master is permanently lost
    ///
    /// The old master's server leaves the pool, unless Roost has stopped the master and no change is lost. Containers that use
    /// the pool are restarted.
    ///
    /// Example: roost pool promote tank --i-have-stopped s1
    Promote {
        #[command(flatten)]
        pool: PoolArgs,
        /// Confirm that the old master's server is powered off, and not just disconnected
        #[arg(long, value_name = "SERVER")]
        i_have_stopped: Option<Name>,
    },
    /// Stop pools and move them to the trash; the files stay in their directories
    ///
    /// Example: roost pool delete tank
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Args)]
pub struct PoolArgs {
    /// Name of the pool
    pub name: Name,
    #[command(flatten)]
    pub change: DryRunArgs,
}

impl PoolArgs {
    const fn resource_ref(&self) -> ResourceRef<'_> {
        ResourceRef { kind: Kind::Pool, name: &self.name }
    }
}

/// Runs a `roost pool` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    let (code, pool) = match command {
        Command::List(args) => return shared_storage::list(client, Kind::Pool, &args).await,
        Command::Show(args) => return shared_storage::show(client, Kind::Pool, &args).await,
        Command::Delete(args) => return shared_storage::delete(client, Kind::Pool, &args).await,
        Command::Add { pool, kind, parts, replicas } => {
            let replicas = replicas.unwrap_or(if kind == PoolType::Gluster { 3 } else { 2 });
            (resource::add(client, pool.resource_ref(), &Pool { kind, replicas, parts, master: None }, &pool.change).await?, pool)
        }
        Command::Grow { pool, parts } => {
            let grow = |spec: &mut Pool| {
                spec.parts.extend_from_slice(&parts);
                Ok(())
            };
            (resource::edit(client, pool.resource_ref(), grow, &pool.change).await?, pool)
        }
        Command::Replace { pool, old, new } => {
            (resource::edit(client, pool.resource_ref(), |spec| replace_part(spec, &old, &new), &pool.change).await?, pool)
        }
        Command::Promote { pool, i_have_stopped } => {
            let path = format!("{}/promote", resource::resource_path(Kind::Pool, &pool.name));
            (apply_change(client, Route::post(&path), &Promotion { stopped: i_have_stopped }, pool.change.dry_run).await?, pool)
        }
    };
    shared_storage::wait_until_applied(client, pool.resource_ref(), code, &pool.change).await
}

fn replace_part(spec: &mut Pool, old: &str, new: &Part) -> Result<()> {
    let mut found =
        spec.parts.iter_mut().filter(|part| part.server.as_str() == old || part.to_string() == old.trim_end_matches('/'));
    match (found.next(), found.next()) {
        (Some(part), None) => *part = new.clone(),
        (Some(part), Some(_)) => {
            return Err(Error::usage(format!("{old} has several parts of the pool: name one, as in {part}")));
        }
        (None, _) => return Err(Error::not_found(format!("the pool has no part on {old}"))),
    }
    Ok(())
}
