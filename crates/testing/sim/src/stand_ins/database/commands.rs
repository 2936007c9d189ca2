//! The subcommands of the stand-in's control script.

use super::{Data, Instance, RECEIVED_FILE, TABLE_FILE, read_json, write_json};
use std::{fs, io, time::Duration};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    time::sleep,
};

/// The time that a dump pauses halfway, and that a restore takes to verify its script.
pub const COMMAND_TIME: Duration = Duration::from_millis(200);
/// The text before and after a row in a dump.
const INSERT: (&str, &str) = ("INSERT INTO t VALUES ('", "');");

/// Returns a dump of these rows in the format of `mariadb-dump`.
pub fn dump_of(rows: &[impl AsRef<str>]) -> String {
    let inserts: String = rows.iter().flat_map(|row| [INSERT.0, row.as_ref(), INSERT.1, "\n"]).collect();
    format!("-- MariaDB dump 10.19\nCREATE TABLE t (v TEXT);\n{inserts}-- Dump completed\n")
}

impl Instance {
    /// Runs a subcommand. An error makes it exit with 1.
    pub(super) async fn run(&self, arguments: &[&str], input: &str, output: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        if self.volume.join(super::BUSY_FILE).exists() && matches!(arguments, ["standby" | "test_commit", ..]) {
            return std::future::pending().await;
        }
        match arguments {
            ["ready"] => self.open(),
            ["apply"] if self.role() == "upgrade" => Ok(()),
            ["apply"] => self.apply().await,
            ["check"] => output.write_all(self.check(input).as_bytes()).await,
            ["refusal"] => output.write_all(self.refusal()?.as_bytes()).await,
            ["drop", database] => self.record_statement(&format!("DROP DATABASE {database}")),
            ["shell", ..] if input.starts_with("CREATE DATABASE") => self.record_statement(input),
            // A query has no rows, so the stand-in tells a restore or a grant nothing about itself.
            ["shell", ..] => Ok(()),
            ["status"] if self.volume.join(super::DISCONNECTED_FILE).exists() => {
                output.write_all(br#"{"replicating": false}"#).await
            }
            ["status"] => output.write_all(b"{}").await,
            ["test_commit"] if self.volume.join(super::READ_ONLY_FILE).exists() => output.write_all(br#""read_only""#).await,
            ["test_commit"] => output.write_all(br#""committed""#).await,
            ["catch_up"] => self.catch_up(),
            ["standby" | "last_commit" | "position" | "has_position" | "is_complete" | "take_over", ..] => {
                output.write_all(self.run_failover(arguments)?.as_bytes()).await
            }
            ["is_level"] => self.check_level(input),
            ["keep_log"] => Ok(()),
            ["export_log", nonce, cursor] => output.write_all(&self.export_log(nonce, cursor)?).await,
            ["upgrade_state"] => output.write_all(self.upgrade_state()?.as_bytes()).await,
            ["dump", _] if self.volume.join(super::LOCKED_FILE).exists() => std::future::pending().await,
            ["dump", _] => {
                let dump = dump_of(&self.data()?.rows).into_bytes();
                let (first, second) = dump.split_at(dump.len() / 2);
                output.write_all(first).await?;
                sleep(COMMAND_TIME).await;
                output.write_all(second).await
            }
            ["verify", _, nonce] => verify(input, nonce).await.map(drop),
            ["restore", _, nonce] => verify(input, nonce).await.and_then(|loaded| self.commit(|rows| *rows = loaded)),
            _ => Err(io::Error::other(format!("the stand-in has no command {arguments:?}"))),
        }
    }

    /// Succeeds once the instance has data. A new replica copies its primary's.
    fn open(&self) -> io::Result<()> {
        if self.role() == "replica" && self.data().is_err() {
            let mut sources = self.peers("primary").filter(|primary| !self.is_automatic() || self.reaches(primary));
            let copy = sources.find_map(|primary| primary.data().ok());
            copy.iter().filter(|data| data.version == self.engine.version).try_for_each(|data| self.store(data))?;
        }
        self.data().map(drop)
    }

    fn store(&self, data: &Data) -> io::Result<()> {
        write_json(&self.file(TABLE_FILE), data)
    }

    pub(super) fn catch_up(&self) -> io::Result<()> {
        let Ok(received) = read_json(&self.file(RECEIVED_FILE)) else { return Ok(()) };
        self.store(&received).and_then(|()| fs::remove_file(self.file(RECEIVED_FILE)))
    }

    /// Fails unless the replica has reached the position in an archive of the primary's position file.
    fn check_level(&self, archive: &str) -> io::Result<()> {
        let position = archive.split_once("position=").and_then(|(_, rest)| rest.lines().next()?.parse::<u64>().ok());
        match (position, self.data()?.position) {
            (Some(primary), own) if own >= primary => Ok(()),
            (primary, own) => Err(io::Error::other(format!("the replica is at {own}, and the primary at {primary:?}"))),
        }
    }
}

/// Returns the rows that a script loads, if its last line has the nonce.
async fn verify(script: &str, nonce: &str) -> io::Result<Vec<String>> {
    if script.lines().last().is_none_or(|line| !line.contains(nonce)) {
        return Err(io::Error::other("the dump did not arrive whole"));
    }
    sleep(COMMAND_TIME).await;
    Ok(script.lines().filter_map(|line| Some(line.strip_prefix(INSERT.0)?.strip_suffix(INSERT.1)?.to_owned())).collect())
}
