//! The state that the recorders of the usage history share.

use super::store::{Rows, Store};
use model::{InstanceId, network::site_visits::Visitors};
use std::{collections::BTreeMap, path::Path, sync::Mutex};

/// The stored history, and the measurements that wait for the next sample.
pub struct History {
    pub store: Store,
    /// The sites' responses since the last sample.
    pub responses: Mutex<Rows>,
    /// The outcomes of the sites' requests since the manager last asked, by the stored name of the site.
    pub visitors: Mutex<BTreeMap<String, Visitors>>,
    /// The last measured sizes, in bytes.
    pub sizes: Mutex<BTreeMap<Tree, u64>>,
}

/// Files whose size is measured.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tree {
    Volume(String),
    WritableLayers(InstanceId),
}

impl History {
    pub fn new(state_dir: &Path) -> Self {
        Self { store: Store::new(state_dir), responses: Mutex::default(), visitors: Mutex::default(), sizes: Mutex::default() }
    }
}
