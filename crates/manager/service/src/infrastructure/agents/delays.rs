//! Remembers how late each server's heartbeats have recently been, for the timeouts of [`api::failure_detection`].

use api::{Name, Span, failure_detection::Delays};
use base::{env::steady_millis, sync::IgnorePoison as _};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

/// The recent delays of the servers that have had one. Cheap to clone.
#[derive(Clone, Default)]
pub struct ServerDelays(Arc<Mutex<HashMap<Name, Delays>>>);

impl ServerDelays {
    pub fn record(&self, server: &Name, delay: Span) {
        self.0.lock().ignore_poison().entry(server.clone()).or_default().record(steady_millis(), delay);
    }

    /// Returns a server's longest recent delay.
    pub fn recent(&self, server: &Name) -> Span {
        self.0.lock().ignore_poison().get(server).map(|delays| delays.recent(steady_millis())).unwrap_or_default()
    }
}
