//! Work that runs beside every command: it warns of stale answers, and saves the managers' addresses and CA in the context.

use crate::{
    client::{connect, contexts},
    output::message,
    parser::flags::Global,
};
use api::{Result, path, view::Version};
use futures_util::future::maybe_done;
use std::{pin::pin, time::Duration};
use tokio::time::{sleep, timeout};
use wire::client::Client;

/// How often a command that keeps running checks whether an answer was stale.
const STALE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a finished command waits for the list of managers, which was requested together with the command's first request.
const MANAGERS_GRACE: Duration = Duration::from_millis(100);

/// Runs a command together with the background work.
pub async fn run_with(global: &Global, command: impl Future<Output = Result<u8>>) -> Result<u8> {
    let (mut command, mut learning) = (pin!(command), pin!(maybe_done(learn_managers(global))));
    let (mut has_learnt, mut has_warned) = (false, false);
    let outcome = loop {
        // The command is polled first, because it creates the client.
        tokio::select! {
            biased;
            outcome = &mut command => break outcome,
            () = &mut learning, if !has_learnt => has_learnt = true,
            () = sleep(STALE_CHECK_INTERVAL), if !has_warned => has_warned = warn_if_stale(global),
        }
    };
    if !has_warned && !outcome.as_ref().is_err_and(connect::is_no_quorum) {
        warn_if_stale(global);
    }
    let _ = timeout(MANAGERS_GRACE, learning).await;
    if let Some((former, successor)) = global.client.get().and_then(Client::replaced_authority) {
        contexts::replace_authority(former, successor);
    }
    outcome
}

/// Prints a warning if a manager has answered from its own copy of the store, and returns whether it has.
fn warn_if_stale(global: &Global) -> bool {
    let Some(seconds) = global.client.get().and_then(Client::stale_age).map(|age| age.as_secs()) else { return false };
    message::note(&format!("warning: the cluster has no quorum, and this data is {seconds} s old; see: roost cluster status"));
    true
}

async fn learn_managers(global: &Global) {
    if let Some(client) = global.client.get().filter(|client| client.socket().is_none())
        && let Ok(Some(name)) = connect::selected_context(global)
        && let Ok(version) = client.get::<Version>(path::VERSION).await
    {
        contexts::save_managers(&name, &version.managers);
    }
}
