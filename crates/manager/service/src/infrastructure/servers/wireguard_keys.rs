//! Requests to rotate WireGuard keys.

use super::Servers;
use admit::Actor;
use api::{
    Error, Name, Result, Span,
    network::mesh::{KEY_AGE, KEY_AGE_MIN, RotateRequest},
    spec::ClusterSpec,
    view::ChangeSummary,
};
use cluster::Transaction;

impl Servers {
    /// Starts the rotation of servers' keys, or sets the age at which all keys are rotated.
    pub async fn rotate_keys(&self, actor: &Actor, request: &RotateRequest, dry_run: bool) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, dry_run, |txn| match request.every {
            None => stage_rotation(txn, &request.servers),
            Some(age) if request.servers.is_empty() => stage_age(txn, age),
            Some(_) => Err(Error::usage("the maximum key age applies to all servers: leave out the servers' names")),
        });
        changed.await
    }
}

fn stage_rotation(txn: &mut Transaction, names: &[Name]) -> Result<()> {
    for server in plan::network::key_rotation::request(&txn.state(), names)? {
        txn.note(format!("rotate the key of server {}", server.name));
        txn.put(&server)?;
    }
    Ok(())
}

fn stage_age(txn: &mut Transaction, age: Span) -> Result<()> {
    if age < KEY_AGE_MIN {
        return Err(Error::usage(format!("keys cannot be rotated every {age}: use {KEY_AGE_MIN} or more")));
    }
    let cluster = txn.state().cluster.ok_or_else(|| Error::failed("the cluster has not been started"))?;
    let before = cluster.key_age.unwrap_or(KEY_AGE);
    if before == age {
        txn.note(format!("keys are rotated every {age} already"));
        return Ok(());
    }
    txn.note(format!("rotate keys every {age} instead of every {before}"));
    txn.put(&ClusterSpec { key_age: Some(age), ..ClusterSpec::clone(&cluster) })
}
