//! The settings of a workload that all entrances have in common, and their edits.

use super::{Draw, IMAGES, JOBS, VOLUMES};
use crate::user_histories::programs::ALONE;
use std::collections::BTreeMap;

#[derive(Clone)]
pub struct Service {
    pub image: String,
    /// The value of the variable `MODE`.
    pub mode: u64,
    pub port: Option<u64>,
    pub server: Option<String>,
    pub count: u64,
    /// The named volume at `/data`.
    pub volume: Option<String>,
    /// Whether it has an anonymous volume at `/state`.
    pub has_state: bool,
    pub has_database: bool,
    /// Whether its file asks for a replica, a copy and a backup.
    pub is_protected: bool,
    /// The server of its database.
    pub home: String,
    /// The name of its job in a stack file.
    pub job: String,
}

impl Service {
    pub fn new(draw: &Draw) -> Self {
        let volume = draw.chance(65).then(|| draw.one(VOLUMES));
        Self {
            image: IMAGES[0].to_owned(),
            mode: 0,
            port: draw.chance(15).then(|| port(draw)),
            server: draw.chance(20).then(|| draw.server()),
            count: if draw.chance(80) { 1 } else { 2 },
            has_state: volume.is_none() || draw.chance(40),
            has_database: draw.chance(65),
            is_protected: draw.chance(25),
            home: draw.server(),
            job: draw.unused(JOBS, &draw.listed.jobs).unwrap_or_else(|| "worker".to_owned()),
            volume,
        }
    }

    /// Changes one setting, or none.
    pub fn edit(&mut self, draw: &Draw) {
        match draw.number(0..=13) {
            0..=2 => self.mode += 1,
            3..=5 => self.port = self.port.is_none().then(|| port(draw)),
            6 | 7 => self.image = IMAGES[usize::from(self.image == IMAGES[0])].to_owned(),
            8 => self.server = draw.chance(70).then(|| draw.server()),
            9 => self.count = draw.number(1..=3),
            10 => self.volume = draw.chance(70).then(|| draw.one(VOLUMES)),
            11 => self.is_protected ^= true,
            12 => self.has_database ^= draw.chance(50),
            _ => {}
        }
    }

    /// Returns the variables. `state` is the name of the anonymous volume's data.
    pub fn variables(&self, state: &str) -> BTreeMap<String, String> {
        let data = self.volume.as_ref().map(|volume| ("KEEP_DATA", format!("volume/{volume}")));
        let state = self.has_state.then(|| ("KEEP_STATE", format!("{state}{ALONE}")));
        let all = [("MODE", self.mode.to_string())].into_iter().chain(data).chain(state);
        all.map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Returns the flags that `roost run`, `roost job add` and `docker run` share.
    pub fn flags(&self, state: &str) -> String {
        let variables = self.variables(state).into_iter().map(|(key, value)| format!("-e {key}={value}"));
        let mounts =
            self.mounts().into_iter().chain(self.has_state.then(|| "/state".to_owned())).map(|mount| format!("-v {mount}"));
        Vec::from_iter(mounts.chain(self.ports().into_iter().map(|port| format!("-p {port}"))).chain(variables)).join(" ")
    }

    pub fn mounts(&self) -> Vec<String> {
        self.volume.iter().map(|volume| format!("{volume}:/data")).collect()
    }

    pub fn ports(&self) -> Vec<String> {
        self.port.iter().map(|port| format!("{port}:80")).collect()
    }

    /// Returns a flag with the chosen server, or an empty text.
    pub fn server_flag(&self, flag: &str) -> String {
        self.server.as_ref().map(|server| format!(" {flag}{server}")).unwrap_or_default()
    }

    /// Returns the service `db` of a Compose project, which is the only writer of its volume, with its variables.
    pub fn in_project(mut self, project: &str, state: &str) -> (Self, BTreeMap<String, String>) {
        self.volume = self.volume.map(|_| format!("{project}_data"));
        let mut variables = self.variables(state);
        variables.entry("KEEP_DATA".to_owned()).and_modify(|value| *value += ALONE);
        (self, variables)
    }
}

pub fn port(draw: &Draw) -> u64 {
    draw.number(8080..=8089)
}
