//! `roost compose cp`.

use crate::{
    command::{
        compose::Session,
        cp::{self, CopyOptions},
    },
    parser::flags::DryRunArgs,
};
use api::{Error, Result};
use clap::Args;
use std::ffi::{OsStr, OsString};

/// Copy files into all instances of a service, or out of its first
///
/// The service may have exited. The paths are those of roost cp.
///
/// Example: roost compose cp web:/var/log/app.log .
#[derive(Args)]
pub struct CpArgs {
    /// The source: a local path, SERVICE:PATH, or - for a tar archive
    from: OsString,
    /// The destination: a local path, SERVICE:PATH, or - for a tar archive
    to: OsString,
    /// Use only the instance with this number
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Include the containers of runs
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    manner: CopyOptions,
}

/// Splits `SERVICE:PATH`, unless the text is a local path.
fn in_service(text: &OsStr) -> Option<(&str, &str)> {
    text.to_str()?
        .split_once(':')
        .filter(|(service, _)| !service.is_empty() && !service.starts_with('.') && !service.contains('/'))
}

pub async fn cp(session: &Session, args: CpArgs) -> Result<u8> {
    let ((service, path), is_upload) = match (in_service(&args.from), in_service(&args.to)) {
        (Some(source), None) => (source, false),
        (None, Some(destination)) => (destination, true),
        _ => return Err(Error::usage("exactly one side must be in a service: write it as SERVICE:PATH")),
    };
    let mut all = super::select(session, service, args.index, |one| args.all || !one.is_one_off()).await?;
    if !is_upload {
        all.truncate(1);
    } else if args.from == "-" && all.len() > 1 {
        return Err(Error::usage("standard input can be copied into only one instance: choose it with --index"));
    }
    let mut code = 0;
    for one in all {
        let inside = OsString::from(format!("{}:/{}", one.view.name, path.trim_start_matches('/')));
        let (from, to) = if is_upload { (args.from.clone(), inside) } else { (inside, args.to.clone()) };
        let change = DryRunArgs { dry_run: session.dry_run };
        code = cp::cp(&session.client, cp::CpArgs { from, to, container: one.member, manner: args.manner, change }).await?;
    }
    Ok(code)
}
