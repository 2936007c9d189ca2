//! The servers and the floating IP of a load balancer.

use super::change::publish_https;
use crate::managed_service::{self, placement::MultiServerSpec};
use api::{
    Name,
    resource::{Lb, Vip},
};

impl MultiServerSpec for Lb {
    fn servers(&self) -> &[Name] {
        &self.servers
    }

    fn move_to(&mut self, servers: &[Name]) {
        self.servers = servers.to_vec();
        self.vip.iter_mut().for_each(|vip| vip.servers = servers.to_vec());
    }

    fn vip(&self) -> Option<&Vip> {
        self.vip.as_ref()
    }

    fn set_vip(&mut self, vip: Option<Vip>) {
        // Only published ports answer at a floating IP.
        if vip.is_some() && self.image.is_some() && self.publish.is_empty() {
            self.publish.push(managed_service::same_port(self.port));
            publish_https(self);
        }
        self.vip = vip;
    }
}
