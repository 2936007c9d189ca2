//! Disk I/O limits of a container.

use crate::spec::is_default;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A container's disk I/O limits. An absent value means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Disks")]
pub struct DiskIoLimits {
    /// The container's I/O weight on every disk under contention: 10 to 1000. Default: the same as for other containers.
    #[serde(skip_serializing_if = "is_default")]
    pub weight: Option<u16>,
    /// The limits for individual disks, by device path on the server, such as `/dev/sda`.
    #[serde(skip_serializing_if = "is_default")]
    pub each: BTreeMap<String, DeviceIoLimits>,
}

/// A container's I/O limits on one disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "Disk")]
pub struct DeviceIoLimits {
    /// The container's I/O weight on this disk: 10 to 1000.
    #[serde(skip_serializing_if = "is_default")]
    pub weight: Option<u16>,
    /// The maximum bytes read per second.
    #[serde(skip_serializing_if = "is_default")]
    pub read_bytes: Option<u64>,
    /// The maximum bytes written per second.
    #[serde(skip_serializing_if = "is_default")]
    pub write_bytes: Option<u64>,
    /// The maximum read operations per second.
    #[serde(skip_serializing_if = "is_default")]
    pub reads: Option<u64>,
    /// The maximum write operations per second.
    #[serde(skip_serializing_if = "is_default")]
    pub writes: Option<u64>,
}

/// The maximum number of disks that one container may have limits for.
const DISKS_MAX: usize = 256;

impl DiskIoLimits {
    /// Returns one error message for each invalid limit.
    pub fn validate(&self) -> Vec<String> {
        let weights = self.weight.iter().chain(self.each.values().filter_map(|disk| disk.weight.as_ref()));
        let weights = weights.filter(|weight| !(10..=1000).contains(*weight));
        let weights = weights.map(|weight| format!("{weight} is not a valid disk weight: use 10 to 1000"));
        let paths = self.each.keys().filter(|path| !path.starts_with('/') || path.contains(['\n', '\0']));
        let paths = paths.map(|path| format!("{path:?} is not a disk: write its path, as in /dev/sda"));
        let rates = |disk: &DeviceIoLimits| [disk.read_bytes, disk.write_bytes, disk.reads, disk.writes];
        let still = self.each.iter().filter(|(_, disk)| rates(disk).contains(&Some(0)));
        let still = still.map(|(path, _)| format!("a rate of 0 would block all I/O on {path}: leave it out for no limit"));
        let many = (self.each.len() > DISKS_MAX).then(|| format!("{} disks are too many: at most {DISKS_MAX}", self.each.len()));
        weights.chain(paths).chain(still).chain(many).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_disk_limits_are_rejected() {
        let errors = |text: &str| crate::json::from_str::<DiskIoLimits>(text).unwrap().validate();
        assert!(errors(r#"{"weight": 10, "each": {"/dev/sda": {"weight": 1000, "read_bytes": 1}}}"#).is_empty());
        for bad in [
            r#"{"weight": 9}"#,
            r#"{"each": {"/dev/sda": {"weight": 1001}}}"#,
            r#"{"each": {"sda": {"reads": 1}}}"#,
            r#"{"each": {"/dev/sda": {"writes": 0}}}"#,
        ] {
            assert_eq!(errors(bad).len(), 1, "{bad}: {:?}", errors(bad));
        }
        assert_eq!(serde_json::to_string(&DiskIoLimits::default()).unwrap(), "{}");
    }
}
