//! The stand-in's part in an upgrade. The helper converts a copy of the data, and the primary's next start puts it in place.

use super::{DATA_DIR, Data, Instance, TABLE_FILE, write_json};
use std::{fs, io, path::PathBuf};

/// The file in the volume that shows that the primary has restarted without clients.
const FROZEN_FILE: &str = "frozen";

impl Instance {
    pub(super) fn is_frozen(&self) -> bool {
        self.volume.join(FROZEN_FILE).exists()
    }

    /// Returns a directory beside the data that belongs to the latest upgrade.
    fn beside(&self, label: &str) -> PathBuf {
        self.volume.join(format!("{DATA_DIR}.{label}-{}", self.word("upgrade", 1)))
    }

    /// Puts the data in place that the phase of the upgrade calls for. A primary does this when it starts.
    pub(super) fn follow_upgrade(&self) -> io::Result<()> {
        fs::remove_file(self.volume.join(FROZEN_FILE)).ok();
        match self.word("upgrade", 0).as_str() {
            "converting" => fs::write(self.volume.join(FROZEN_FILE), ""),
            "starting" => self.replace_data("upgraded", "before-upgrade"),
            "failed" | "rolled_back" => self.replace_data("before-upgrade", "after-upgrade"),
            _ => Ok(()),
        }
    }

    fn replace_data(&self, with: &str, keep_as: &str) -> io::Result<()> {
        if !self.beside(with).exists() {
            return Ok(());
        }
        let data = self.volume.join(DATA_DIR);
        fs::rename(&data, self.beside(keep_as)).and_then(|()| fs::rename(self.beside(with), &data))
    }

    /// Returns the output of the helper's `upgrade_state`. The conversion takes from one call to the next.
    pub(super) fn upgrade_state(&self) -> io::Result<&'static str> {
        if self.beside("upgraded").exists() {
            return Ok("converted\n\n");
        }
        let (data, version) = (self.data()?, self.engine.version);
        Ok(if version < data.version {
            "failed\nthe engine cannot be downgraded\n"
        } else if version == data.version {
            "compatible\n\n"
        } else if self.is_frozen() {
            write_json(&self.beside("upgraded").join(TABLE_FILE), &Data { version, ..data })?;
            "working\ncopying the data\n"
        } else {
            "checked\nstopping the old version\n"
        })
    }
}
