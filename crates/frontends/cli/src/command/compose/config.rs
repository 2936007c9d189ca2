//! `roost compose config` prints a project after merging and interpolation, or lists its names.

use super::{disk::Disk, load::warn};
use crate::output::message;
use api::{Error, Result};
use clap::Args;
use compose::{Format, Listing, Options, Warning};
use std::path::{Path, PathBuf};

/// Print a Compose project with its files merged and its variables filled in
///
/// The output contains the values of variables, including passwords. The command needs no cluster.
///
/// Example: roost compose -f compose.yaml -f production.yaml config --format json
#[derive(Args)]
pub struct ConfigArgs {
    /// Print only these services and their dependencies
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,
    /// Output format
    #[arg(long, default_value = "yaml", value_parser = ["yaml", "json"])]
    format: String,
    /// Only check the files, and print nothing but warnings and errors
    #[arg(short, long)]
    quiet: bool,
    /// List the names of the services
    #[arg(long, group = "listing")]
    services: bool,
    /// List the volumes that the services use
    #[arg(long, group = "listing")]
    volumes: bool,
    /// List the networks that the services use
    #[arg(long, group = "listing")]
    networks: bool,
    /// List the images of the services
    #[arg(long, group = "listing")]
    images: bool,
    /// List all profiles
    #[arg(long, group = "listing")]
    profiles: bool,
    /// Leave variables as they are written, and print every service
    #[arg(long)]
    no_interpolate: bool,
    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl ConfigArgs {
    fn listing(&self) -> Option<Listing> {
        let flags = [
            (self.services, Listing::Services),
            (self.volumes, Listing::Volumes),
            (self.networks, Listing::Networks),
            (self.images, Listing::Images),
            (self.profiles, Listing::Profiles),
        ];
        flags.into_iter().find_map(|(is_set, listing)| is_set.then_some(listing))
    }
}

/// Runs the command, and returns its standard output.
pub fn run(args: &ConfigArgs, options: Options) -> Result<String> {
    let options = Options { services: args.names.clone(), skip_service_env_files: args.listing().is_some(), ..options };
    let mut warnings = Vec::new();
    let text = render(args, &options, &mut warnings);
    warn(&warnings);
    let text = text?;
    match &args.output {
        _ if args.quiet => {}
        None => return Ok(text),
        Some(file) => std::fs::write(Path::new(&options.working_directory).join(file), text)
            .map_err(|error| Error::failed(format!("cannot write {}: {error}", file.display())))?,
    }
    Ok(String::new())
}

fn render(args: &ConfigArgs, options: &Options, warnings: &mut Vec<Warning>) -> Result<String> {
    let format = if args.format == "json" { Format::Json } else { Format::Yaml };
    let lines = |names: Vec<String>| names.into_iter().map(|name| name + "\n").collect();
    if args.no_interpolate {
        if !args.names.is_empty() {
            message::note("warning: --no-interpolate prints every service, not only the named ones");
        }
        let template = compose::load_template(options, &Disk::default(), warnings)?;
        return Ok(args.listing().map_or_else(|| template.render(format), |listing| lines(template.list(listing))));
    }
    let project = compose::load(options, &Disk::default(), warnings)?;
    Ok(args.listing().map_or_else(|| project.model.render(format), |listing| lines(project.list(listing))))
}
