//! The `config` object of an image's JSON configuration.

use serde::{Deserialize, Deserializer, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The settings with which an image is run: the `config` object of an OCI image configuration, with Docker's additions
/// (`Healthcheck`, `Shell`, `OnBuild`). Unknown fields are dropped, and `null` is read as the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Config {
    /// The user that the container runs as: `name`, `uid` or `name:group`. Empty means root.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// The ports that the container listens on, such as `80/tcp`.
    #[serde(with = "keys", skip_serializing_if = "BTreeSet::is_empty")]
    pub exposed_ports: BTreeSet<String>,
    /// Environment variables as `NAME=value`, in order.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<String>,
    /// The program to run, with its leading arguments.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub entrypoint: Vec<String>,
    /// The arguments that follow the entrypoint, or the whole command if there is no entrypoint.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub cmd: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<Health>,
    /// The directories that are mounted as volumes and outlive the container.
    #[serde(with = "keys", skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub working_dir: String,
    /// `ONBUILD` instructions, which run when another build uses this image as its base.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub on_build: Vec<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The signal that is sent to stop the container.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub stop_signal: String,
    /// The shell that runs commands written in shell form rather than as a JSON list.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub shell: Vec<String>,
}

/// An image's health check. Durations are in nanoseconds, and 0 means unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Health {
    /// The check: `["NONE"]`, `["CMD", arguments…]` or `["CMD-SHELL", command]`.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub test: Vec<String>,
    /// The time between two checks.
    #[serde(skip_serializing_if = "is_zero")]
    pub interval: u64,
    /// The timeout for one check.
    #[serde(skip_serializing_if = "is_zero")]
    pub timeout: u64,
    /// The time after the container starts during which failures do not count.
    #[serde(skip_serializing_if = "is_zero")]
    pub start_period: u64,
    /// The time between two checks during the start period.
    #[serde(skip_serializing_if = "is_zero")]
    pub start_interval: u64,
    /// The number of consecutive failures after which the container is unhealthy.
    #[serde(skip_serializing_if = "is_none")]
    pub retries: u32,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde dictates it")]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde dictates it")]
const fn is_none(number: &u32) -> bool {
    *number == 0
}

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::<T>::deserialize(from).map(Option::unwrap_or_default)
}

impl Config {
    /// Returns the value of an environment variable. If the name is repeated, the last entry wins.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.env.iter().rev().find_map(|entry| entry_value(entry, name))
    }

    /// Sets an environment variable, in place if it exists and otherwise at the end. Duplicate entries are removed.
    pub fn set_variable(&mut self, name: &str, new: &str) {
        let mut entry = Some(format!("{name}={new}"));
        self.env.retain_mut(|old| match (entry_value(old, name), entry.take()) {
            (None, unset) => {
                entry = unset;
                true
            }
            (Some(_), Some(new)) => {
                *old = new;
                true
            }
            (Some(_), None) => false,
        });
        self.env.extend(entry);
    }
}

/// Returns the value of a `NAME=value` entry if its name is `name`. An entry without `=` has an empty value.
fn entry_value<'a>(entry: &'a str, name: &str) -> Option<&'a str> {
    let (own, value) = entry.split_once('=').unwrap_or((entry, ""));
    (own == name).then_some(value)
}

/// Serde adapter for sets that are written as JSON objects with empty values: `{"80/tcp": {}}`.
mod keys {
    use super::{BTreeMap, BTreeSet, Deserialize, Deserializer, Serialize};
    use serde::Serializer;

    #[derive(Serialize, Deserialize)]
    struct EmptyObject {}

    pub fn serialize<S: Serializer>(set: &BTreeSet<String>, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(set.iter().map(|key| (key, EmptyObject {})))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeSet<String>, D::Error> {
        let map: Option<BTreeMap<String, Option<EmptyObject>>> = Option::deserialize(from)?;
        Ok(map.unwrap_or_default().into_keys().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_configurations_are_read() {
        let json = r#"{"Hostname":"","User":"","Tty":false,"ExposedPorts":{"80/tcp":{}},"Env":["PATH=/bin","A=1"],"Cmd":["nginx"],
            "Volumes":null,"WorkingDir":"","Entrypoint":null,"OnBuild":null,"Labels":{"a":"b"},"StopSignal":"SIGQUIT","ArgsEscaped":true,
            "Healthcheck":{"Test":["CMD-SHELL","x"],"Interval":5000000000}}"#;
        let config: Config = serde_json::from_str(json).unwrap();
        insta::assert_snapshot!(serde_json::to_string(&config).unwrap(), @r#"{"ExposedPorts":{"80/tcp":{}},"Env":["PATH=/bin","A=1"],"Cmd":["nginx"],"Healthcheck":{"Test":["CMD-SHELL","x"],"Interval":5000000000},"Labels":{"a":"b"},"StopSignal":"SIGQUIT"}"#);
        assert_eq!(serde_json::from_str::<Config>("{}").unwrap(), Config::default());
    }

    #[test]
    fn variables_are_set_in_place() {
        let mut config = Config { env: vec!["A=1".into(), "B".into(), "AB=2".into(), "A=9".into()], ..Config::default() };
        config.set_variable("A", "x=y");
        config.set_variable("B", "b");
        config.set_variable("C", "");
        assert_eq!(config.env, ["A=x=y", "B=b", "AB=2", "C="]);
        assert_eq!((config.variable("A"), config.variable("C"), config.variable("D")), (Some("x=y"), Some(""), None));
    }
}
