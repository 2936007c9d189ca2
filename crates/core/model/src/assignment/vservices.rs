//! The DNS records of virtual services.

use crate::{
    Name,
    patch::{patch_fields, replace_whole},
    spec::NamedPort,
};
use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

/// The records of each virtual service, by its stored name.
pub type VserviceTable = OrdMap<Name, Arc<VserviceNames>>;

/// The DNS records of one virtual service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VserviceNames {
    /// The virtual address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// The target of the CNAME record, without the final dot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// The ports of the virtual address. Their names may be empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<NamedPort>,
    /// The instances that get connections, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub instances: BTreeMap<String, VserviceInstance>,
}

/// The DNS records of one instance of a virtual service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VserviceInstance {
    /// The instance's address.
    pub address: Ipv4Addr,
    /// The host name that the instance's template sets, which resolves like the instance's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// For a headless service, the instance's ports under the names of the service's ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<NamedPort>,
}

replace_whole!(VserviceInstance);

patch_fields!(VserviceNames => VserviceNamesPatch {
    replaced { address: Option<Ipv4Addr>, alias: Option<String>, ports: Vec<NamedPort> }
    patched { instances: BTreeMap<String, VserviceInstance> }
    ignored {}
});
