//! The commands: one file for each noun or family of verbs.

pub mod apps;
pub mod backup;
pub mod build;
pub mod chain;
pub mod commit;
pub mod config;
pub mod container;
pub mod context;
pub mod db;
pub mod endpoint;
pub mod events;
mod exists;
pub mod files;
pub mod foreground;
pub mod get;
pub mod getting;
pub mod hosts;
pub mod https;
pub mod image;
pub mod inspect;
mod instance_state;
mod instances;
pub mod ip;
pub mod job;
pub mod keyring;
pub mod lb;
pub mod list;
pub mod login;
pub mod logs;
pub mod making;
pub mod managed;
pub mod network;
pub mod noun;
mod outage;
pub mod own;
pub mod pool;
pub mod proxy;
pub mod prune;
pub mod ps;
pub mod publish;
pub mod put;
pub mod registry;
pub mod rule;
pub mod run;
pub mod secret;
pub mod server;
pub mod service;
pub mod share;
mod shared;
pub mod show;
pub mod site;
pub mod start;
pub mod stats;
pub mod stream;
pub mod subject;
pub mod system;
pub mod template;
pub mod token;
pub mod transfer;
pub mod versions;
pub mod vip;
pub mod volume;
pub mod wait;
pub mod webhook;
pub mod webserver;

use crate::{args::Command, connect, deferred::Deferred, flags::Global, input::unreadable};
use api::{Result, view::Changed};
use http::Method;
use wire::client::Client;

/// Exit code when a dry run would change something.
const WOULD_CHANGE: u8 = 2;

/// Runs a command; its exit code.
pub async fn run(command: Command, global: &Global) -> Result<u8> {
    // The store's catalogue, logins and the hosts file are there without a cluster.
    let mut command = match command {
        Command::Apps(args) => return apps::run(global, args).await,
        Command::Search(args) => return apps::search(&args),
        Command::Logout(args) => return login::logout(&args).map(|()| 0),
        Command::Hosts(Deferred(command)) => return hosts::run(command),
        Command::Context(Deferred(command)) => return context::run(global, command).await,
        other => other,
    };
    let client = &outage::choose_client(connect::client(global)?, &mut command).await?;
    match command {
        Command::Get(args) => get::get(client, args).await,
        Command::Run(args) => run::run(client, args).await,
        Command::Create(args) => run::create(client, args).await,
        Command::Exec(args) => stream::exec(client, args).await,
        Command::Job(Deferred(args)) => job::run(client, args).await,
        Command::Inspect(args) => inspect::inspect(client, args).await,
        Command::Wait(args) => wait::wait(client, args).await,
        Command::Start(args) => start::start(client, args).await,
        Command::Stop(args) => container::stop(client, args, container::Verb::Stop).await,
        Command::Restart(args) => container::stop(client, args.containers, container::Verb::Restart).await,
        Command::Freeze(args) => container::power(client, args, container::Verb::Freeze).await,
        Command::Unfreeze(args) => container::power(client, args.containers, container::Verb::Unfreeze).await,
        Command::Kill(args) => container::kill(client, args).await,
        Command::Rm(args) => container::remove(client, args).await,
        Command::Prune(args) => prune::prune(client, args).await,
        Command::Build(args) => build::build(client, args).await,
        Command::Commit(args) => commit::commit(client, args).await,
        Command::Clone(args) => commit::clone(client, args).await,
        Command::Transfers(verb) => transfer::run(client, verb).await,
        Command::Snapshot(args) => commit::snapshot(client, args).await,
        Command::Rename(args) => container::rename(client, args).await,
        Command::Set(args) => system::set(client, args).await,
        Command::Attach(args) => stream::attach(client, args).await,
        Command::Cp(args) => files::cp(client, args).await,
        Command::Publish(args) => publish::publish(client, args).await,
        Command::Unpublish(args) => publish::unpublish(client, args).await,
        Command::Image(Deferred(args)) => image::run(client, args).await,
        Command::Server(Deferred(args)) => server::run(client, args).await,
        Command::Registry(Deferred(args)) => registry::run(client, args).await,
        Command::Token(Deferred(args)) => token::run(client, args).await,
        Command::Volume(Deferred(args)) => volume::run(client, args).await,
        Command::Noun(noun) => noun::run(client, noun).await,
        Command::Ip(Deferred(args)) => ip::run(client, args).await,
        Command::Site(Deferred(args)) => site::run(client, args).await,
        Command::Why(args) => events::why(client, args).await,
        Command::Service(Deferred(args)) => service::run(client, args).await,
        Command::Check(Deferred(args)) => service::check(client, args).await,
        shows => show(client, shows).await.map(|()| 0),
    }
}

/// Runs a command that has no exit code of its own.
async fn show(client: &Client, command: Command) -> Result<()> {
    match command {
        Command::Ls(args) => list::ls(client, args).await,
        Command::Ps(args) => ps::ps(client, args).await,
        Command::Show(args) => show::show(client, args).await,
        Command::Port(args) => wait::port(client, args).await,
        Command::Logs(args) => logs::logs(client, args).await,
        Command::Diff(args) => own::diff(client, args).await,
        Command::Export(args) => own::export(client, args).await,
        Command::Stats(args) => stats::stats(client, args).await,
        Command::Top(args) => stats::top(client, args).await,
        Command::Login(args) => login::login(client, args).await,
        Command::Events(args) => events::events(client, args).await,
        Command::Certificates(args) => https::list(client, &args).await,
        Command::Metrics { server } => list::metrics(client, server).await,
        Command::Version(args) => list::version(client, args).await,
        // Those of `run`, and host commands, which `parse` hands to the caller.
        _ => unreachable!("these are run elsewhere"),
    }
}

/// Where a change is asked for.
struct To<'a> {
    method: Method,
    path: &'a str,
}

impl<'a> To<'a> {
    const fn post(path: &'a str) -> Self {
        Self { method: Method::POST, path }
    }

    const fn put(path: &'a str) -> Self {
        Self { method: Method::PUT, path }
    }

    const fn patch(path: &'a str) -> Self {
        Self { method: Method::PATCH, path }
    }

    const fn delete(path: &'a str) -> Self {
        Self { method: Method::DELETE, path }
    }
}

/// Asks what a change would do, and says it; the exit code of the dry run.
async fn try_out<B: serde::Serialize + Sync>(client: &Client, To { method, path }: To<'_>, body: &B) -> Result<u8> {
    let mark = if path.contains('?') { '&' } else { '?' };
    dry(&client.send(method, &format!("{path}{mark}dry_run=true"), body).await?)
}

/// Makes a change that is true once names and routes have followed, or only says what it would do; its exit code.
async fn change<B: serde::Serialize + Sync>(client: &Client, to: To<'_>, body: &B, dry_run: bool) -> Result<u8> {
    if dry_run {
        return try_out(client, to, body).await;
    }
    if !client.send::<_, Changed>(to.method, to.path, body).await?.unchanged {
        crate::progress::settled(client).await;
    }
    Ok(0)
}

/// Says what would be done that only its doing could judge.
fn would(line: &str) -> Result<u8> {
    crate::output::print(&format!("{line}\n"))?;
    Ok(WOULD_CHANGE)
}

/// Says what a dry run would change; its exit code.
fn dry(changed: &Changed) -> Result<u8> {
    let text: String = changed.summary.iter().map(|line| format!("{line}\n")).collect();
    crate::output::print(&text)?;
    Ok(if changed.unchanged { 0 } else { WOULD_CHANGE })
}
