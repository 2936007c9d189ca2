//! Roost's volumes as Docker's.

use crate::{
    fields::{Table, Verdict::*},
    identifier,
};
use api::{
    Error, Result,
    view::VolumeView,
    volume::{Driver, Storage, anonymous::Slot},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const CREATE_FIELDS: Table = &[
    ("Name Labels", Works),
    ("Driver", Differs("only `local` is accepted")),
    ("DriverOpts", Differs("only `size` is accepted")),
    ("ClusterVolumeSpec", Refused("there are no CSI plugins, and `roost volume add` creates replicated and shared volumes")),
];

/// The body of `POST /volumes/create`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CreateRequest {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    driver: String,
    driver_opts: BTreeMap<String, String>,
}

impl CreateRequest {
    pub fn storage(&self) -> Result<Storage> {
        if !matches!(self.driver.as_str(), "" | "local") {
            return Err(Error::not_found(format!("volume driver {:?} not found: use local", self.driver)));
        }
        if let Some(key) = self.driver_opts.keys().find(|key| *key != "size") {
            return Err(Error::usage(format!("the volume option {key:?} is not supported"))
                .hint("use a bind mount or a tmpfs mount, or create the volume with: roost volume add"));
        }
        let size = self.driver_opts.get("size").map(|size| size.parse()).transpose()?;
        Ok(Storage { driver: if size.is_some() { Driver::Btrfs } else { Driver::Dir }, size, ..Storage::default() })
    }
}

/// A volume with Docker's field names.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DockerVolume {
    pub created_at: String,
    pub driver: &'static str,
    pub labels: BTreeMap<String, String>,
    pub mountpoint: String,
    pub name: String,
    pub options: BTreeMap<&'static str, String>,
    pub scope: &'static str,
}

impl DockerVolume {
    /// `path` is the directory with the data on the volume's server, if it is known.
    pub fn from_view(view: VolumeView, path: Option<String>) -> Self {
        let created = view.record.as_ref().map(|record| record.created).or(view.metadata.map(|metadata| metadata.created));
        let (Storage { driver, size, .. }, labels) =
            view.record.map(|record| (record.storage, record.labels)).unwrap_or_default();
        Self {
            created_at: created.map(|at| at.to_string()).unwrap_or_default(),
            driver: if driver == Driver::Dir { "local" } else { driver.as_str() },
            labels,
            mountpoint: path.unwrap_or_default(),
            name: view.name,
            options: size.map(|size| ("size", size.to_string())).into_iter().collect(),
            scope: if driver.capabilities().shared { "global" } else { "local" },
        }
    }
}

/// Whether a volume has a generated name.
pub fn is_anonymous(name: &str) -> bool {
    name.len() == identifier::LENGTH && identifier::is_prefix(name)
}

/// Whether Docker's prune asks for a volume that nothing owns. As in Docker, it must be a plain directory without options. The
/// volume of a deleted job's slot is left for the next job of that name.
pub fn is_prunable(view: &VolumeView) -> bool {
    Slot::from_volume_name(&view.name).is_none()
        && view.record.as_ref().is_none_or(|own| own.storage.driver == Driver::Dir && own.replication.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_name_other_storage_are_refused() {
        let storage = |body: &str| crate::fields::decode::<CreateRequest>(body.as_bytes(), CREATE_FIELDS)?.value.storage();
        assert_eq!(storage(r#"{"Driver": "local", "DriverOpts": null}"#).unwrap(), Storage::default());
        assert!(storage(r#"{"DriverOpts": {"size": "1G"}}"#).unwrap().size.is_some());
        assert!(storage(r#"{"DriverOpts": {"o": "bind", "device": "/srv"}}"#).is_err());
        assert!(storage(r#"{"Driver": "rexray"}"#).is_err());
    }
}
