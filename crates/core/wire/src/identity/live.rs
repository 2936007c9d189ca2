//! An identity that can be replaced while clients and servers use it.

use super::Identity;
use base::sync::IgnorePoison as _;
use std::sync::{Arc, Mutex};

/// A shared identity. Each handshake uses the latest one, and open connections are not affected. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LiveIdentity(Arc<Mutex<Arc<Identity>>>);

impl LiveIdentity {
    pub fn current(&self) -> Arc<Identity> {
        Arc::clone(&self.0.lock().ignore_poison())
    }

    pub fn replace(&self, identity: Identity) {
        *self.0.lock().ignore_poison() = Arc::new(identity);
    }
}

impl From<Identity> for LiveIdentity {
    fn from(identity: Identity) -> Self {
        Self(Arc::new(Mutex::new(Arc::new(identity))))
    }
}

/// A fixed or a shared identity, as the argument of a client's constructor.
pub trait ToLiveIdentity {
    fn to_live(&self) -> LiveIdentity;
}

impl ToLiveIdentity for Identity {
    fn to_live(&self) -> LiveIdentity {
        self.clone().into()
    }
}

impl ToLiveIdentity for LiveIdentity {
    fn to_live(&self) -> LiveIdentity {
        self.clone()
    }
}
