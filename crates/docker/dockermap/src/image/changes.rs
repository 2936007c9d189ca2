//! The configuration that a commit or an import gives to its image. A build without files applies it.

use crate::fields::{Table, Verdict::*};
use api::{
    Error, Result,
    image::{ImageRecord, build::BuildRequest},
    spec::{ContainerKind, PodTemplate, PortRange, PublishedPort},
};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

pub const AUTHOR_LABEL: &str = "org.opencontainers.image.authors";
/// The label that names the image which a committed container ran.
pub const BASE_LABEL: &str = "org.opencontainers.image.base.digest";
/// The Dockerfile instructions that change an image's configuration, and not its files.
const INSTRUCTIONS: [&str; 11] =
    ["CMD", "ENTRYPOINT", "ENV", "EXPOSE", "HEALTHCHECK", "LABEL", "ONBUILD", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR"];

pub const FIELDS: Table = &[
    ("Cmd Entrypoint Env ExposedPorts Labels StopSignal User Volumes WorkingDir", Works),
    ("Healthcheck OnBuild", Refused("give the instruction in the parameter changes")),
    ("Shell StopTimeout", Refused("a commit cannot set it")),
    (
        "Hostname Domainname AttachStdin AttachStdout AttachStderr Tty OpenStdin StdinOnce ArgsEscaped Image NetworkDisabled MacAddress",
        Differs("it is not stored, because containers do not inherit it from an image"),
    ),
];

/// The body of `POST /commit`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Config {
    cmd: Option<Vec<String>>,
    entrypoint: Option<Vec<String>>,
    env: Vec<String>,
    exposed_ports: Map<String, Value>,
    labels: BTreeMap<String, String>,
    stop_signal: String,
    user: String,
    volumes: Map<String, Value>,
    working_dir: String,
}

impl Config {
    /// Returns the settings of a container that Docker copies to a committed image.
    pub fn of_container(template: &PodTemplate, labels: BTreeMap<String, String>, exposed: Vec<PortRange>) -> Self {
        let ports = template.publish.iter().map(PublishedPort::container_ports).chain(exposed);
        let Some(main) = template.containers.first().cloned() else { return Self::default() };
        Self {
            cmd: main.command.or(main.entrypoint.as_ref().map(|_| Vec::new())),
            entrypoint: main.entrypoint,
            env: main.env.iter().map(|(key, value)| format!("{key}={value}")).collect(),
            exposed_ports: ports.map(|range| (range.to_string(), Value::Null)).collect(),
            labels,
            stop_signal: main.tuning.stop_signal.unwrap_or_default(),
            user: main.user.unwrap_or_default(),
            volumes: main.volumes.into_iter().map(|path| (path, Value::Null)).collect(),
            working_dir: main.workdir.unwrap_or_default(),
        }
    }
}

/// Fails unless a text is one instruction that changes only an image's configuration.
pub fn check_instruction(text: &str) -> Result<()> {
    let word = text.split_whitespace().next().unwrap_or_default().to_uppercase();
    if INSTRUCTIONS.contains(&word.as_str()) && !text.trim().contains(['\n', '\r']) {
        return Ok(());
    }
    Err(Error::usage(format!("{text:?} cannot be changed here: use one line that begins with {}", INSTRUCTIONS.join(", "))))
}

/// Instructions for an existing image. Later ones win.
#[derive(Default)]
pub struct Changes {
    lines: Vec<String>,
    /// The values that a Dockerfile cannot contain, as build arguments.
    arguments: BTreeMap<String, String>,
}

impl Changes {
    pub const fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Adds the instructions in a `changes` parameter.
    pub fn add_instructions(&mut self, text: &str) -> Result<()> {
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            check_instruction(line)?;
            self.lines.push(line.to_owned());
        }
        Ok(())
    }

    pub fn add_label(&mut self, key: &str, value: &str) {
        self.add("LABEL", &[key, value]);
    }

    pub fn add_config(&mut self, config: &Config) {
        for (instruction, words) in [("ENTRYPOINT", &config.entrypoint), ("CMD", &config.cmd)] {
            self.lines.extend(words.as_ref().map(|words| format!("{instruction} {}", json!(words))));
        }
        config.env.iter().filter_map(|pair| pair.split_once('=')).for_each(|(key, value)| self.add("ENV", &[key, value]));
        config.labels.iter().for_each(|(key, value)| self.add_label(key, value));
        config.exposed_ports.keys().for_each(|port| self.add("EXPOSE", &[port]));
        config.volumes.keys().for_each(|path| self.add("VOLUME", &[path]));
        for (instruction, value) in
            [("WORKDIR", &config.working_dir), ("USER", &config.user), ("STOPSIGNAL", &config.stop_signal)]
        {
            if !value.is_empty() {
                self.add(instruction, &[value]);
            }
        }
    }

    /// Adds an instruction with one value, or with a key and a value.
    fn add(&mut self, instruction: &str, texts: &[&str]) {
        let words = Vec::from_iter(texts.iter().map(|text| self.word(text)));
        self.lines.push(format!("{instruction} {}", words.join("=")));
    }

    /// Returns a word that evaluates to exactly this text.
    fn word(&mut self, text: &str) -> String {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./:,@+".contains(&byte));
        if is_plain && !text.is_empty() && !text.starts_with('-') {
            return text.to_owned();
        }
        let name = format!("roost_value_{}", self.arguments.len());
        self.lines.push(format!("ARG {name}"));
        self.arguments.insert(name.clone(), text.to_owned());
        format!("${name}")
    }

    /// Returns the build that applies the changes to `base`. The caller adds the image's name.
    pub fn into_request(self, base: &ImageRecord) -> BuildRequest {
        let sets = |word: &str| self.lines.iter().any(|line| line.to_uppercase().starts_with(word));
        BuildRequest {
            file: "Dockerfile".to_owned(),
            text: format!("FROM {}\n{}\n", base.name, self.lines.join("\n")),
            kind: Some(if sets("CMD") || sets("ENTRYPOINT") { ContainerKind::App } else { base.config.kind }),
            build_args: self.arguments,
            ..BuildRequest::default()
        }
    }
}
