//! Automatic fail-over of a database instance to its replica.

use super::{Db, Engine};
use crate::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What happens when the primary or the replica is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbFailover")]
pub enum Failover {
    /// Replication is asynchronous, and only a command promotes the replica.
    #[default]
    Manual,
    /// Commits wait for the replica, which takes over if the primary is lost. Without a replica, the primary commits alone.
    Auto,
    /// Like `auto`, but writes wait while there is no replica.
    Strict,
}

impl Failover {
    /// Returns the mode's name, as used on the command line and in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Manual => "manual",
            Self::Auto => "auto",
            Self::Strict => "strict",
        }
    }

    /// Returns whether the replica takes over without a command.
    pub const fn is_automatic(self) -> bool {
        !matches!(self, Self::Manual)
    }
}

/// How far the replica of an instance with automatic fail-over is from taking over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbStandbyState")]
pub enum StandbyState {
    /// The replica may lack commits.
    #[default]
    Detached,
    /// New commits wait for the replica, which may lack earlier ones.
    Joining,
    /// The replica has every acknowledged commit, and can take over.
    Synchronous,
    /// The primary is being stopped, so that the replica can take over.
    TakingOver,
}

/// The manager's record of an instance's replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "DbStandby")]
pub struct Standby {
    /// The replica's state.
    pub state: StandbyState,
    /// When the replica was placed. The other fields do not apply to a later replica.
    pub replica: Timestamp,
    /// Identifies the store's last recovery at the time. A later one may have lost a change of the state.
    pub recovery: u64,
    /// Whether the replica continues the data that it had as the primary, instead of starting with a copy.
    pub keeps_data: bool,
}

impl Db {
    /// Returns the record of the present replica. It is the default unless the instance has automatic fail-over.
    pub fn standby(&self) -> Standby {
        let stored = self.history.standby;
        let applies = self.failover.is_automatic() && self.replica.is_some() && stored.replica == self.history.replica;
        if applies { stored } else { Standby::default() }
    }

    /// Returns the fail-over mode for a list. An automatic one comes with the state of the replica.
    pub fn describe_failover(&self) -> String {
        let replica = match self.standby().state {
            _ if !self.failover.is_automatic() => return self.failover.as_str().to_owned(),
            _ if self.replica.is_none() => "no replica",
            StandbyState::Detached | StandbyState::Joining => "not synchronous",
            StandbyState::Synchronous => "synchronous",
            StandbyState::TakingOver => "switching",
        };
        format!("{} ({replica})", self.failover.as_str())
    }

    /// Whether the instance has automatic fail-over, but no replica that is recorded as synchronous.
    pub fn lacks_standby(&self) -> bool {
        self.failover.is_automatic() && matches!(self.standby().state, StandbyState::Detached | StandbyState::Joining)
    }

    /// Whether the primary must not acknowledge a commit that its replica has not received.
    pub fn waits_for_replica(&self) -> bool {
        self.failover == Failover::Strict || self.standby().state != StandbyState::Detached
    }
}

/// Returns the errors for settings with which a fail-over could lose an acknowledged commit.
pub(super) fn validate(db: &Db) -> Vec<String> {
    let is_unsafe = |name: &str, value: &str| match (db.engine, name) {
        (Engine::Postgresql, "synchronous_commit") => !["on", "remote_apply"].contains(&value),
        (Engine::Postgresql, "fsync") => value != "on",
        (Engine::Mysql, "innodb_flush_log_at_trx_commit") => value != "1",
        (Engine::Mysql, _) => name.starts_with("rpl_semi_sync_"),
        (Engine::Postgresql, _) => false,
    };
    let found =
        db.settings.iter().filter(|(name, value)| db.failover.is_automatic() && is_unsafe(name, &value.to_ascii_lowercase()));
    found
        .map(|(name, _)| format!("with this value of {name}, a fail-over could lose commits: unset it, or use --failover manual"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn db(failover: &str, settings: &Value) -> Db {
        let history = json!({"primary": 1, "replica": 5, "upgrades": 0, "standby": {"state": "synchronous", "replica": 5}});
        let spec = json!({
            "engine": "postgresql", "server": "s1", "replica": "s2", "failover": failover, "settings": settings, "history": history,
        });
        crate::json::from_value(spec).unwrap()
    }

    #[test]
    fn the_state_does_not_apply_to_a_later_replica() {
        let mut db = db("auto", &json!({}));
        assert!(db.waits_for_replica());
        assert_eq!((db.describe_failover().as_str(), db.lacks_standby()), ("auto (synchronous)", false));
        db.history.replica = Timestamp(6);
        assert_eq!((db.describe_failover().as_str(), db.lacks_standby()), ("auto (not synchronous)", true));
        assert_eq!((db.standby().state, db.waits_for_replica()), (StandbyState::Detached, false));
        db.failover = Failover::Strict;
        assert!(db.waits_for_replica());
    }

    #[test]
    fn settings_that_lose_commits_need_the_manual_mode() {
        let errors = |failover, value| validate(&db(failover, &json!({"synchronous_commit": value}))).len();
        assert_eq!(
            [errors("auto", "off"), errors("strict", "local"), errors("auto", "ON"), errors("manual", "off")],
            [1, 1, 0, 0]
        );
    }
}
