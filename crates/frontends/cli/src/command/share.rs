//! `roost share`: shares a server's directory with other servers over NFS.

use crate::{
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
        Kind, Share,
        share::{Access, Export},
    },
};
use clap::{Args, Subcommand};
use std::collections::BTreeMap;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Export a directory of a server over NFS
    ///
    /// The share is also a volume of the same name. The server needs the packages nfs-ganesha and nfs-ganesha-vfs, unless it runs the
    /// kernel's NFS server.
    ///
    /// Example: roost share add media s1 /srv/media
    Add(AddArgs),
    /// Mount a share on more servers, so that their containers can use it
    ///
    /// Example: roost share media s2 s3
    Mount {
        #[command(flatten)]
        args: ClientArgs,
        /// Do not mount the share; only allow root on these servers to connect with its own NFS client
        #[arg(long)]
        allow_only: bool,
    },
    /// Unmount a share on servers, and revoke their access
    ///
    /// Example: roost share unmount media s3
    Unmount(ClientArgs),
    /// List shares
    ///
    /// Example: roost share list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a share with its health
    ///
    /// Example: roost share show media
    Show(ShowArgs),
    /// Stop sharing directories, but keep their files
    ///
    /// Example: roost share delete media
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(Args)]
pub struct AddArgs {
    /// Name of the share
    pub name: Name,
    /// The server that has the directory
    pub server: Name,
    /// The directory. It is created if it is missing
    pub path: String,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Args)]
pub struct ClientArgs {
    /// Name of the share
    pub name: Name,
    /// The client servers
    #[arg(required = true)]
    pub servers: Vec<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs a `roost share` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::Mount { args, allow_only } => mount(client, &args, if allow_only { Access::Allow } else { Access::Mount }).await,
        Command::Unmount(args) => unmount(client, &args).await,
        Command::List(args) => shared_storage::list(client, Kind::Share, &args).await,
        Command::Show(args) => shared_storage::show(client, Kind::Share, &args).await,
        Command::Delete(args) => shared_storage::delete(client, Kind::Share, &args).await,
    }
}

async fn add(client: &Client, AddArgs { name, server, path, change }: AddArgs) -> Result<u8> {
    let path = path.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(&path).to_owned();
    let (which, spec) = (
        ResourceRef { kind: Kind::Share, name: &name },
        Share { server, path, clients: BTreeMap::new(), number: 0, export: Export::default() },
    );
    shared_storage::wait_until_applied(client, which, resource::add(client, which, &spec, &change).await?, &change).await
}

async fn mount(client: &Client, ClientArgs { name, servers, change }: &ClientArgs, access: Access) -> Result<u8> {
    let which = ResourceRef { kind: Kind::Share, name };
    let edit = |share: &mut Share| {
        share.clients.extend(servers.iter().filter(|server| **server != share.server).map(|server| (server.clone(), access)));
        Ok(())
    };
    shared_storage::wait_until_applied(client, which, resource::edit(client, which, edit, change).await?, change).await
}

async fn unmount(client: &Client, ClientArgs { name, servers, change }: &ClientArgs) -> Result<u8> {
    let edit = |share: &mut Share| match servers.iter().find(|server| !share.clients.contains_key(*server)) {
        Some(server) if *server == share.server => Err(Error::usage(format!("{server} has the directory of share {name}"))
            .hint(format!("to stop sharing it: roost share delete {name}"))),
        Some(server) => Err(Error::not_found(format!("share {name} is not shared with {server}"))),
        None => {
            share.clients.retain(|server, _| !servers.contains(server));
            Ok(())
        }
    };
    resource::edit(client, ResourceRef { kind: Kind::Share, name }, edit, change).await
}
