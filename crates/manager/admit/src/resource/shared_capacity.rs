//! Bounds what one project takes of the subnets and of the space for records, which all projects share.

use api::{
    ClusterState, Error, Result,
    project::{ProjectId, ProjectScope},
    resource::{Kind, Record, Spec},
};

/// The most networks of a project.
const NETWORKS_MAX: u64 = 64;
/// The most addresses in those networks: four /16, or 1/32 of the range from which subnets are allocated.
const ADDRESSES_MAX: u64 = 4 << 16;
/// The most bytes of a project's configs and secrets as JSON: an eighth of what the cluster may have.
const BYTES_MAX: u64 = 4 << 20;
/// The most bytes of a project's manifests as JSON. They repeat its ConfigMaps and Secrets, and keep earlier pod templates.
const MANIFEST_BYTES_MAX: u64 = 32 << 20;

fn addresses(record: &Record) -> u64 {
    let Spec::Network(network) = &record.spec else { return 0 };
    network.subnet.map_or(0, |subnet| 1 << (32 - subnet.prefix_len()))
}

fn bytes(record: &Record) -> u64 {
    serde_json::to_vec(&record.without_history()).map_or(0, |text| text.len() as u64)
}

/// Refuses a change of records of this kind that raises a project's use above a bound.
pub fn check(before: &ClusterState, after: &ClusterState, project: ProjectId, kind: Kind) -> Result<()> {
    let exceeded = |limit: u64, what: &str, needed: u64| {
        Err(Error::conflict(format!("a project has at most {limit} {what}, and this needs {needed}"))
            .hint("delete some, or ask an administrator to make this change"))
    };
    let [used, needed] = [before, after].map(|state| state.records.manifest_usage(project).built_in_bytes);
    if after.projects.has_others() && needed > MANIFEST_BYTES_MAX.max(used) {
        return exceeded(MANIFEST_BYTES_MAX, "bytes of manifests", needed);
    }
    let bound = |kinds: &[Kind], amount: fn(&Record) -> u64, limit: u64, what: &str| {
        let total = |state: &ClusterState| -> u64 {
            kinds.iter().flat_map(|kind| state.records.in_scope(*kind, ProjectScope::One(project))).map(|one| amount(one)).sum()
        };
        let needed = if after.projects.has_others() && kinds.contains(&kind) { total(after) } else { 0 };
        if needed <= limit || needed <= total(before) { Ok(()) } else { exceeded(limit, what, needed) }
    };
    bound(&[Kind::Network], |_| 1, NETWORKS_MAX, "networks")?;
    bound(&[Kind::Network], addresses, ADDRESSES_MAX, "addresses in its networks")?;
    bound(&[Kind::Config, Kind::Secret], bytes, BYTES_MAX, "bytes of configs and secrets")
}
