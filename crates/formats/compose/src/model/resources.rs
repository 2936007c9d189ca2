//! The top-level resources that services refer to by their keys.

use super::{
    Strings,
    field::{self, records},
};

records! {
    /// An entry of the top-level `networks`.
    Network {
        name: String,
        driver: String,
        driver_opts: Strings,
        ipam: Ipam,
        external: bool,
        internal: bool,
        attachable: bool,
        labels: Strings,
        enable_ipv4: Option<bool>,
        enable_ipv6: Option<bool>,
    }

    /// The address management of a network.
    Ipam {
        driver: String,
        config: Vec<AddressPool>,
        options: Strings,
    }

    /// A subnet of a network.
    AddressPool {
        subnet: String,
        gateway: String,
        ip_range: String,
        aux_addresses: Strings,
    }

    /// An entry of the top-level `volumes`.
    Volume {
        name: String,
        driver: String,
        driver_opts: Strings,
        external: bool,
        labels: Strings,
    }

    /// An entry of the top-level `secrets`.
    Secret {
        name: String,
        file: String,
        /// The variable that holds the secret; see [`Project::variable_of`](crate::Project::variable_of).
        environment: String,
        external: bool,
        labels: Strings,
        driver: String,
        driver_opts: Strings,
        template_driver: String,
    }

    /// An entry of the top-level `configs`.
    Config {
        name: String,
        file: String,
        /// The variable that holds the content; see [`Project::variable_of`](crate::Project::variable_of).
        environment: String,
        content: String,
        external: bool,
        labels: Strings,
        template_driver: String,
    }

    /// An entry of the top-level `models`.
    LanguageModel {
        name: String,
        model: String = REQUIRED,
        context_size: i64,
        runtime_flags: Vec<String>,
    }
}
