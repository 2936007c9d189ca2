//! The servers, the image and the floating IP of a load balancer.

use crate::managed_service::placement::MultiServerSpec;
use api::{
    Name,
    resource::{Lb, Vip},
    spec::ImageRef,
};

impl MultiServerSpec for Lb {
    fn servers(&self) -> &[Name] {
        &self.servers
    }

    fn vip(&self) -> Option<&Vip> {
        self.vip.as_ref()
    }

    fn set_vip(&mut self, vip: Option<Vip>) {
        // Only published ports answer at a floating IP.
        if vip.is_some() {
            self.publish_ports();
        }
        self.vip = vip;
    }

    fn image(&self) -> Option<&ImageRef> {
        self.image.as_ref()
    }

    fn set_image(&mut self, image: ImageRef) {
        self.image = Some(image);
    }
}
