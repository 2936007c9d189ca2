//! The JSON documents that the manager exchanges with a provider. Unknown fields in a provider's output are ignored.

use crate::{Bytes, Cpu, Name, Span};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::IpAddr};

/// The version of the protocol, which `describe` receives.
pub const VERSION: u32 = 1;
/// The capability of running a cloud-init document on a new machine.
pub const USER_DATA: &str = "user_data";
/// The capability of attaching a new machine to a private network.
pub const PRIVATE_NETWORK: &str = "private_network";
/// The capability of routing a floating IP to a server, with the verb `assign`.
pub const FLOATING_IP: &str = "floating_ip";
/// The capability of writing the records of ACME's DNS challenges, with the verbs `add-txt` and `remove-txt`.
pub const DNS_CHALLENGE: &str = "dns_challenge";
/// The boot time of a kind that states none, in seconds.
const DEFAULT_BOOT_S: u64 = 120;
/// The longest boot time that is believed, in seconds.
const BOOT_MAX_S: u64 = 3_600;

/// The output of `describe`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Offer {
    /// The kinds of machine that the provider can create.
    pub kinds: Vec<MachineKind>,
    /// The provider's capabilities, such as [`USER_DATA`].
    #[serde(default)]
    pub can: Vec<String>,
}

impl Offer {
    /// Whether the provider has this capability.
    pub fn can(&self, capability: &str) -> bool {
        self.can.iter().any(|own| own == capability)
    }
}

/// One kind of machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MachineKind {
    /// The provider's name of the kind.
    pub kind: String,
    /// The number of cores. If it is absent, Roost learns it from the first machine.
    #[serde(default)]
    pub cpu: Option<f64>,
    /// The memory in bytes. If it is absent, Roost learns it from the first machine.
    #[serde(default)]
    pub memory: Option<Bytes>,
    /// The machine type, as in `uname -m`. Default: that of the manager.
    #[serde(default)]
    pub arch: Option<String>,
    /// The price of one hour, in any currency. It only ranks the kinds.
    #[serde(default)]
    pub price_hour: Option<f64>,
    /// The usual time from the request until the machine has joined, in seconds.
    #[serde(default)]
    pub boot_s: Option<u64>,
    /// How many machines of this kind the fleet can have. Default: any number.
    #[serde(default)]
    pub stock: Option<u32>,
}

impl MachineKind {
    /// Returns the number of cores, if the provider has stated it.
    pub fn cores(&self) -> Option<Cpu> {
        self.cpu.map(|cores| Cpu((cores * 1000.0) as u32))
    }

    /// Returns the usual time from the request until the machine has joined.
    pub fn boot_time(&self) -> Span {
        Span::seconds(self.boot_s.unwrap_or(DEFAULT_BOOT_S).clamp(1, BOOT_MAX_S))
    }
}

/// The input of `create`. It does not implement `Debug`, because the user data contains a join token.
#[derive(Clone, Serialize, Deserialize)]
pub struct CreateRequest {
    /// The value of the label `roost-cluster`, by which `list` selects machines.
    pub cluster: String,
    /// The machine's name. A second request with the same name must return the same machine.
    pub name: Name,
    /// One of the kinds that `describe` has returned.
    pub kind: String,
    /// The cloud-init document that joins the machine. It is `null` for a provider without [`USER_DATA`].
    pub user_data: Option<String>,
    /// The labels to give the machine at the provider.
    pub labels: BTreeMap<String, String>,
    /// The provider's names of SSH keys.
    pub ssh_keys: Vec<String>,
    /// The provider's name of a private network.
    pub network: Option<String>,
}

/// A machine as its provider knows it: the output of `create`, and an element of that of `list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderMachine {
    /// The provider's id, which `delete` receives.
    pub id: String,
    /// The name that `create` received.
    pub name: String,
    /// The machine's kind.
    #[serde(default)]
    pub kind: String,
    /// The machine's addresses. An installation over SSH uses the first.
    #[serde(default)]
    pub addresses: Vec<String>,
}

/// The input of `assign`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignRequest {
    /// The cluster's label, as in [`CreateRequest::cluster`].
    pub cluster: String,
    /// The epoch of the leader that asks. Each later leader of the cluster has a greater one, so a provider can refuse a request
    /// that arrives late.
    pub epoch: u64,
    /// The floating IP.
    pub address: IpAddr,
    /// The server that is to receive the address's traffic.
    pub server: Name,
    /// The address at which other servers reach that server.
    pub server_address: IpAddr,
}
