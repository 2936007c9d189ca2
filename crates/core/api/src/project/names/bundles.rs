//! The names in variables and bundle mounts.

use super::{NameAction, ObjectNames};
use crate::{
    Result,
    spec::{BundleMount, BundleRef, BundleSource, Variable},
};

impl ObjectNames for BundleRef {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        let (Self::Config(name) | Self::Secret(name)) = self;
        name.visit_names(action)
    }
}

impl ObjectNames for Variable {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        match self {
            Self::Key { bundle, .. } | Self::Bundle { bundle, .. } => bundle.visit_names(action),
            Self::Text { .. } | Self::Fact { .. } | Self::Vservices => Ok(()),
        }
    }
}

impl ObjectNames for BundleMount {
    fn visit_names(&mut self, action: NameAction) -> Result<()> {
        self.sources.iter_mut().try_for_each(|source| match source {
            BundleSource::Keys { bundle, .. } => bundle.visit_names(action),
            BundleSource::Text { .. } | BundleSource::Fact { .. } => Ok(()),
        })
    }
}
