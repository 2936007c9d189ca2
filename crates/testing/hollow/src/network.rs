//! A network driver that keeps nothing. `FakeNetwork` copies the entries of all servers every two seconds, and scans all links.

use api::{
    InstanceId,
    network::dataplane::{Dataplane, PodLink},
    problem::Problem,
};
use driver::{Network, Result, network::OWN_NAMESPACE};
use std::path::PathBuf;
use tokio::sync::Notify;

#[derive(Default)]
pub struct HollowNetwork {
    /// Notified when the agent applies an assignment's dataplane.
    pub applied: Notify,
}

impl Network for HollowNetwork {
    fn ensure(&self, _: &Dataplane) -> Result<()> {
        self.applied.notify_one();
        Ok(())
    }

    fn ensure_pod(&self, _: &PodLink) -> Result<PathBuf> {
        Ok(OWN_NAMESPACE.into())
    }

    fn remove_pod(&self, _: InstanceId) -> Result<()> {
        Ok(())
    }

    fn observe_pods(&self) -> Result<Vec<InstanceId>> {
        Ok(Vec::new())
    }

    fn connections(&self, _: InstanceId) -> Result<u32> {
        Ok(0)
    }

    fn traffic(&self, _: InstanceId) -> Result<(u64, u64)> {
        Ok((0, 0))
    }

    fn problems(&self) -> Vec<Problem> {
        Vec::new()
    }

    fn clear(&self) -> Result<()> {
        Ok(())
    }
}
