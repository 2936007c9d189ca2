//! The stand-in's synchronous replication. Like MariaDB, a replica that starts discards what it has received and not applied.

use super::{DISCONNECTED_FILE, Instance, RECEIVED_FILE, TERM_FILE, write_json};
use crate::os;
use std::{fs, io};

/// The projected file with the round, and the file in the volume with the round that a running primary follows.
const COMMITS_FILE: &str = "commits";
/// The file in the volume that shows that a replica has reached the primary's position since it started.
const COMPLETE_FILE: &str = "complete";

fn require(holds: bool, failure: &str) -> io::Result<()> {
    if holds { Ok(()) } else { Err(io::Error::other(failure)) }
}

impl Instance {
    pub(super) fn is_automatic(&self) -> bool {
        self.config.join(COMMITS_FILE).exists()
    }

    /// Does what `rejoin` and `start_failover` do.
    pub(super) fn start_failover(&self) -> io::Result<()> {
        fs::remove_file(self.volume.join(COMPLETE_FILE)).ok();
        match self.role().as_str() {
            "primary" => self.follow(&self.word(COMMITS_FILE, 0), &self.word(COMMITS_FILE, 1)),
            "replica" if self.word(COMMITS_FILE, 2) == "keeps" && !self.volume.join(TERM_FILE).exists() => {
                fs::write(self.volume.join(TERM_FILE), self.word("role", 1))
            }
            "replica" => {
                fs::remove_file(self.file(RECEIVED_FILE)).ok();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn follow(&self, round: &str, mode: &str) -> io::Result<()> {
        fs::write(self.volume.join(COMMITS_FILE), format!("{round} {mode}"))
    }

    fn followed(&self) -> io::Result<String> {
        fs::read_to_string(self.volume.join(COMMITS_FILE))
    }

    /// Whether this replica can connect to a primary.
    pub(super) fn reaches(&self, primary: &Self) -> bool {
        self.word("role", 1) == primary.word("role", 1)
            && !self.volume.join(DISCONNECTED_FILE).exists()
            && os::network::connects_guests(self.address, primary.address)
    }

    /// Sends the primary's data to its replica, and returns whether one has acknowledged it.
    fn replicate(&self) -> io::Result<bool> {
        let Some(replica) = self.peers("replica").find(|one| one.reaches(self) && one.data().is_ok()) else { return Ok(false) };
        let (data, complete) = (self.data()?, replica.volume.join(COMPLETE_FILE));
        if !data.rows.starts_with(&replica.data()?.rows) {
            os::note("the replica has rows that its primary lacks");
            return Ok(false);
        }
        write_json(&replica.file(RECEIVED_FILE), &data)?;
        if !complete.exists() {
            replica.catch_up()?;
            fs::write(complete, "")?;
        }
        Ok(true)
    }

    /// Fails if the client of a commit gets no answer. The primary has the commit nevertheless.
    pub(super) fn acknowledge(&self) -> io::Result<()> {
        require(self.replicate()? || self.followed()?.ends_with("alone"), "the commit waits for the replica")
    }

    /// Runs a subcommand of `failover.sh`, and returns its output.
    pub(super) fn run_failover(&self, arguments: &[&str]) -> io::Result<String> {
        let number = |text: &str| text.split(' ').next().and_then(|word| word.parse::<u64>().ok());
        let is_complete = || require(self.volume.join(COMPLETE_FILE).exists(), "the replica may lack commits");
        match arguments {
            ["standby", round, mode] => {
                if number(round) > number(&self.followed()?) {
                    self.follow(round, mode)?;
                }
                return Ok(if self.replicate()? { "linked" } else { "unlinked" }.to_owned());
            }
            ["position", rounds @ ..] => {
                let followed = self.followed()?;
                require(rounds.iter().all(|round| followed == format!("{round} wait")), "commits do not wait")?;
                return Ok(self.data()?.position.to_string());
            }
            ["has_position", position] => {
                is_complete().and_then(|()| self.catch_up())?;
                require(Some(self.data()?.position) >= number(position), "the replica is behind")?;
            }
            ["last_commit"] => return self.catch_up().and_then(|()| Ok(self.data()?.position.to_string())),
            ["take_over"] => is_complete().and_then(|()| self.catch_up())?,
            _ => is_complete()?,
        }
        Ok(String::new())
    }
}
