//! Shows a plan and asks the user once to confirm it.

use crate::{client::change::print_planned_action, command, output::message, parser::flags::DryRunArgs, terminal};
use api::{Error, Result};
use clap::Args;

/// The hint after a failed or interrupted step.
pub const RESUME_HINT: &str = "run the same command again to continue";

#[derive(Args)]
pub struct ConfirmArgs {
    /// Run the plan without asking for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

impl ConfirmArgs {
    /// Prints the plan, and runs `work` if the user confirms it. Returns the exit code.
    pub async fn confirm_and_run(&self, plan: &[String], work: impl Future<Output = Result<()>>) -> Result<u8> {
        if self.change.dry_run {
            return print_planned_action(&plan.join("\n"));
        }
        message::note(&format!("This will:\n  {}", plan.join("\n  ")));
        if !self.yes && !terminal::is_interactive() {
            return Err(Error::usage("there is no terminal to ask for confirmation: add -y to agree"));
        }
        if !self.yes && !matches!(command::login::prompt("Continue? [y/N] ", false).await?.trim(), "y" | "Y" | "yes") {
            return Err(Error::failed("nothing was changed"));
        }
        work.await.map(|()| 0)
    }
}

/// Adds the failed step and the hint on resuming to an error.
pub fn step_error(step: &str, error: Error) -> Error {
    Error { message: format!("cannot {step}: {}", error.message), ..error }.hint(RESUME_HINT)
}
