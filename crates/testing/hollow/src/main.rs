//! The entry point of `roost-hollow`.

use clap::Parser as _;
use hollow::{Args, run};
use std::process::ExitCode;

fn main() -> ExitCode {
    let filter = tracing_subscriber::EnvFilter::try_from_env("ROOST_LOG").unwrap_or_else(|_| "warn".into());
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(std::io::stderr).init();
    match run(Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            base::stdio::note(&format!("roost-hollow: {error}"));
            ExitCode::FAILURE
        }
    }
}
