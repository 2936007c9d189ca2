//! Hollow servers: real agents with fake drivers, many in one process, which connect to a real manager over TLS and UDP.
//! `bench/scale.sh` provides their network namespace and runs them. This program is not shipped.
//!
//! *Invariant:* a hollow server starts no process and changes nothing outside its directory.

mod agents;
mod census;
mod membership;
mod network;
mod runtime;
mod server;

use clap::{Parser, Subcommand};
use server::Server;
use std::path::PathBuf;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The number of threads for the driver calls and ledger writes of all agents. More would only compete with the manager.
const BLOCKING_THREADS: usize = 2;

/// Runs hollow servers. Server N has the name hN and the Nth address of 172.16.0.0/16, which must be local.
#[derive(Parser)]
pub struct Args {
    /// Directory for the state of all servers
    directory: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a cluster with server 1, in a new state directory for `roost manager`
    Found { state: PathBuf },
    /// Join the servers FIRST to LAST, without starting their agents
    Join { socket: PathBuf, first: u16, last: u16 },
    /// Run the agents of the servers FIRST to LAST
    Run {
        first: u16,
        last: u16,
        /// Archive of the image that all servers have
        #[arg(long)]
        image: PathBuf,
        /// File in which to keep the numbers of servers and of running pods
        #[arg(long)]
        census: PathBuf,
    },
}

/// Runs one command.
pub fn run(Args { directory, command }: Args) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(BLOCKING_THREADS).enable_all().build()?;
    let servers =
        |first: u16, last: u16| (first..=last).map(|number| Server::new(&directory, number)).collect::<Result<Vec<_>>>();
    match command {
        Command::Found { state } => runtime.block_on(membership::found(&Server::new(&directory, 1)?, &state)),
        Command::Join { socket, first, last } => runtime.block_on(membership::join(&servers(first, last)?, &socket)),
        Command::Run { first, last, image, census } => {
            runtime.block_on(agents::run(servers(first, last)?, std::fs::read(image)?, census))
        }
    }
}
