//! Bootstraps a new cluster by writing the first commit to its store.

use crate::codec::{encode, store_error};
use api::{
    Error, Result,
    cluster::{server::ServerSpec, store_key},
    spec::ClusterSpec,
};
use store::{Commit, Guard, Store, StoreError, Write};

/// Writes the cluster and its first server into an empty store. The manager adds their metadata when it starts.
pub async fn create_cluster(store: &dyn Store, cluster: &ClusterSpec, server: &ServerSpec) -> Result<()> {
    let put = |key: &str, value| Write::Put { key: key.to_owned(), value };
    let writes = vec![
        put(store_key::CLUSTER, encode(cluster)?),
        put(store_key::FORMAT, encode(&api::FORMAT_VERSION)?),
        put(store_key::NEXT_INSTANCE, encode(&1u64)?),
        put(store_key::NEXT_SERVER, encode(&(server.number + 1))?),
        put(&store_key::for_name(store_key::SERVERS, &server.name), encode(server)?),
    ];
    match store.commit(Commit { guards: vec![Guard::Absent(store_key::CLUSTER.to_owned())], writes }).await {
        Ok(_) => Ok(()),
        Err(StoreError::Refused { .. }) => {
            Err(Error::conflict("this store already contains a cluster").hint("see: roost server list"))
        }
        Err(error) => Err(store_error(error)),
    }
}
