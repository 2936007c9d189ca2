//! Who may do what, in one place. Pure.

mod actor;
mod table;

pub use actor::Actor;
pub use table::{Verb, route};

use api::{Error, Result, Snapshot, path, server::ServerSpec};
use std::sync::Arc;
use wire::identity::Who;

/// Whether somebody without an API token may ask for this path. Root on the manager's socket and users administer the cluster, and so does root on any server,
/// through the tunnel, for as long as the server belongs to the cluster. To join takes a token, whoever asks.
pub fn allowed(snapshot: &Snapshot, who: &Who, path: &str) -> Result<()> {
    match who {
        _ if is_for_joining(path) => Ok(()),
        Who::Root | Who::User(_) => Ok(()),
        Who::Server { .. } => member(snapshot, who).map(drop),
        Who::Nobody | Who::Token(_) => Err(Error::not_allowed("a token or a certificate of this cluster is needed")
            .hint("make a token on a server: roost token create --role read")),
    }
}

/// Whether the handler of this path checks a join token itself.
pub fn is_for_joining(path: &str) -> bool {
    path == path::JOIN || path == api::install::BINARY
}

/// The server that asks, known by its name and by the key it joined with.
pub fn member<'a>(snapshot: &'a Snapshot, who: &Who) -> Result<&'a Arc<ServerSpec>> {
    let Who::Server { name, fingerprint } = who else {
        return Err(Error::not_allowed("only an agent may ask this"));
    };
    match snapshot.servers.get(name) {
        Some(spec) if spec.key_fingerprint == *fingerprint => Ok(spec),
        Some(_) => Err(Error::not_allowed(format!("another server joined as {name} since"))),
        None => Err(Error::not_allowed(format!("server {name} is not in this cluster any more"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::sample;

    #[tokio::test]
    async fn only_who_belongs_to_the_cluster_may_ask() {
        let snapshot = sample::control().await.world.now().snapshot;
        let spec = snapshot.servers.values().next().unwrap();
        let server =
            |name: &str, fingerprint: &str| Who::Server { name: name.parse().unwrap(), fingerprint: fingerprint.to_owned() };
        let own = server(spec.name.as_str(), &spec.key_fingerprint);
        let removed = server("gone", &spec.key_fingerprint);
        let replaced = server(spec.name.as_str(), "0a");
        for (who, may) in [(&Who::Root, true), (&own, true), (&removed, false), (&replaced, false), (&Who::Nobody, false)] {
            for path in [path::CONTAINERS, path::AGENT_KEY, path::METRICS] {
                assert_eq!(allowed(&snapshot, who, path).is_ok(), may, "{who} {path}");
            }
            assert!(allowed(&snapshot, who, path::JOIN).is_ok(), "{who} joins, if it has a token");
        }
    }
}
