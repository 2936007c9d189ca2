//! Handles `/v1/agent/self` and `/v1/agent/members`, which describe the endpoint and the cluster's servers.

use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
};
use discovery::State;
use model::Result;
use serde_json::{Value, json};

/// The Consul release whose API the endpoint implements. Clients compare the reported version with a minimum or choose features
/// by it, so they would reject Roost's own version. There is no suffix, because version parsers would treat one as a prerelease.
const CONSUL_VERSION: &str = "1.16.0";
/// Roost's own version, which is reported in place of Consul's commit hash.
const REVISION: &str = concat!("roost-", env!("CARGO_PKG_VERSION"));

/// Builds the JSON for one member of the cluster. `consul members` reads the version from the tag `build`.
pub fn member(name: &str, address: &str, datacenter: &str) -> Value {
    let build = format!("{CONSUL_VERSION}:{REVISION}");
    let tags =
        json!({"role": "consul", "dc": datacenter, "build": build, "port": "8300", "vsn": "2", "vsn_min": "2", "vsn_max": "3"});
    json!({
        "Name": name, "Addr": address, "Port": 8301, "Status": 1, "Tags": tags,
        "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
    })
}

/// Handles `/v1/agent/self`.
pub fn agent(ctx: &Context<'_>) -> Result<Reply> {
    let options = &ctx.endpoint.options;
    let state = ctx.endpoint.replica.current();
    let config = json!({
        "Datacenter": options.datacenter,
        "PrimaryDatacenter": options.datacenter,
        "NodeName": options.node,
        "NodeID": state.nodes.get(&options.node).map_or("", |node| node.id.as_str()),
        "Server": true,
        "Version": CONSUL_VERSION,
        "Revision": REVISION,
        "SessionTTLMin": super::session::TTL.0 * 1_000_000,
    });
    let stats = json!({"build": {"version": CONSUL_VERSION, "revision": REVISION, "prerelease": ""}});
    let member = member(&options.node, &options.address.to_string(), &options.datacenter);
    Reply::json(ctx.call, &json!({"Config": config, "DebugConfig": {}, "Member": member, "Stats": stats, "Meta": {}}))
}

/// Handles `/v1/agent/members` by listing the nodes of the catalog.
pub async fn members(ctx: &Context<'_>) -> Result<Reply> {
    let datacenter = &ctx.endpoint.options.datacenter;
    let show = |state: &State| {
        Reply::list(ctx.call, state.nodes.iter().map(|(_, node)| member(&node.name, &node.address, datacenter)).collect())
    };
    read(ctx, Topic::Catalog, show).await
}
