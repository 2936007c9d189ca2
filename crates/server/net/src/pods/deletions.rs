//! Deletes the links of removed pods in the background.
//!
//! The kernel looks up each of a link's files in the sysfs of every pod, and then waits for its RCU callbacks. A user who removes a
//! container would therefore wait longer for each other container on the machine.

use super::interfaces::pod_interfaces;
use crate::{
    error::{Error, Result},
    kernel::{netlink::Netlink, requests::remove_link_at_request},
};
use base::sync::IgnorePoison as _;
use model::network::dataplane::PodLink;
use std::{
    collections::VecDeque,
    sync::Mutex,
    thread::{Builder, JoinHandle},
};

/// The most deletions that run at once. A further one waits for the oldest.
const MAX_RUNNING: usize = 16;

/// The deletions that may still run, oldest first.
#[derive(Default)]
pub struct Deletions(Mutex<VecDeque<JoinHandle<()>>>);

impl Deletions {
    /// Begins to delete a pod's links. It names them by index, because the pod may get new ones of the same names meanwhile. If this
    /// fails or the process ends first, the kernel deletes them with the pod's namespace.
    pub fn start(&self, netlink: Netlink, pod: &PodLink) -> Result<()> {
        let mut requests = Vec::new();
        for interface in pod_interfaces(pod) {
            requests.extend(netlink.link(&interface.host)?.map(|link| remove_link_at_request(link.index)));
        }
        let mut running = self.0.lock().ignore_poison();
        running.retain(|thread| !thread.is_finished());
        if running.len() >= MAX_RUNNING {
            let _ = running.pop_front().map(JoinHandle::join);
        }
        let started = Builder::new().name("delete-links".to_owned()).spawn(move || {
            if let Err(error) = netlink.batch(requests) {
                tracing::warn!(%error, "cannot delete the links of a removed pod");
            }
        });
        running.push_back(started.map_err(|error| Error::kernel("start a thread that deletes links", error))?);
        Ok(())
    }

    /// Waits for all deletions that have begun.
    pub fn wait(&self) {
        self.0.lock().ignore_poison().drain(..).for_each(|thread| drop(thread.join()));
    }
}
