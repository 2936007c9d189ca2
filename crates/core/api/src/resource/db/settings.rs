//! Engine settings and resource limits of a database instance. The engine itself validates the values.

use super::{Db, Engine};
use crate::{Bytes, Cpu};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Engine settings by name.
pub type Settings = BTreeMap<String, String>;

/// The MariaDB setting that decides how the names of tables are stored. It cannot change once there are tables.
pub const TABLE_NAME_CASE: &str = "lower_case_table_names";

/// The smallest memory limit that is enough for either engine with its default buffers.
pub const MEMORY_MIN: Bytes = Bytes(256 << 20);
/// The smallest CPU limit at which an engine starts and passes its health check in time.
pub const CPU_MIN: Cpu = Cpu(100);
/// The maximum number of settings per instance.
const SETTINGS_MAX: usize = 200;
/// The longest name of a setting, in bytes.
const NAME_MAX: usize = 100;
/// The longest value of a setting, in bytes.
const VALUE_MAX: usize = 2_000;

const STORAGE: &str = "Roost manages the engine's files and processes";
const ACCESS: &str = "Roost manages how clients connect";
const REPLICATION: &str = "replicas depend on it";
const TLS: &str = "use --tls, --certificate and --key";
const STATEMENTS: &str = "Roost's own statements depend on it";

/// The MariaDB settings that users cannot set, as pairs of a reason and a space-separated list of names. A name that ends in `*`
/// is a prefix.
const MYSQL_RESERVED: [(&str, &str); 5] = [
    (
        STORAGE,
        "aria_log_dir_path basedir chroot datadir init_file innodb_data_file_path innodb_data_home_dir innodb_force_recovery \
         innodb_log_group_home_dir innodb_page_size innodb_read_only innodb_undo_directory log_error pid_file user",
    ),
    (ACCESS, "bind_address extra_port init_connect port skip_grant_tables skip_name_resolve skip_networking socket"),
    (
        REPLICATION,
        "binlog_do_db binlog_format binlog_ignore_db binlog_storage_engine gtid_* init_slave log_bin log_bin_basename log_bin_index \
         master_* read_only relay_log relay_log_basename relay_log_index relay_log_info_file replicate_* rpl_semi_sync_master_enabled \
         rpl_semi_sync_slave_enabled server_id skip_slave_start sync_binlog wsrep_*",
    ),
    (TLS, "require_secure_transport ssl ssl_ca ssl_capath ssl_cert ssl_crl ssl_crlpath ssl_key"),
    (STATEMENTS, "transaction_read_only tx_read_only"),
];

/// The PostgreSQL settings that users cannot set, as pairs of a reason and a space-separated list of names. A name that ends in
/// `*` is a prefix.
const POSTGRESQL_RESERVED: [(&str, &str); 5] = [
    (STORAGE, "config_file data_directory external_pid_file include include_dir include_if_exists"),
    (ACCESS, "hba_file ident_file listen_addresses password_encryption port unix_socket_*"),
    (
        REPLICATION,
        "hot_standby max_slot_wal_keep_size primary_* promote_trigger_file recovery_target* restore_command \
         synchronous_standby_names wal_receiver_timeout wal_retrieve_retry_interval wal_sender_timeout",
    ),
    (TLS, "ssl ssl_cert_file ssl_key_file ssl_passphrase_*"),
    (STATEMENTS, "default_transaction_read_only standard_conforming_strings transaction_read_only"),
];

/// The minimum values of the PostgreSQL settings that a replica and its initial copy depend on.
const POSTGRESQL_MINIMA: [(&str, i64); 2] = [("max_replication_slots", 2), ("max_wal_senders", 3)];

/// The resource limits of each container of a database instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "DbLimits")]
pub struct Limits {
    /// The memory limit in bytes: at least 256 MiB. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<Bytes>,
    /// The CPU limit in thousandths of a core: at least 100. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Cpu>,
}

/// The stored spelling of a setting's name. Both engines ignore case, and accept `-` for `_`.
pub fn canonical_name(name: &str) -> String {
    name.trim().trim_start_matches("--").to_ascii_lowercase().replace('-', "_")
}

/// Renders the memory limit and the settings in the format that the container's script reads.
pub fn render(settings: &Settings, limits: Limits) -> String {
    let memory = limits.memory.map(|memory| format!("#memory={}\n", memory.0));
    memory.into_iter().chain(settings.iter().map(|(name, value)| format!("{name}={value}\n"))).collect()
}

/// Returns the validation errors in the settings and limits that can be detected without the engine.
pub(super) fn validate(db: &Db) -> Vec<String> {
    let mut out: Vec<String> = db.settings.iter().filter_map(|(name, value)| validate_one(db.engine, name, value)).collect();
    if db.settings.len() > SETTINGS_MAX {
        out.push(format!("an instance has at most {SETTINGS_MAX} settings"));
    }
    let memory = db.limits.memory.filter(|memory| memory.0 < MEMORY_MIN.0);
    out.extend(memory.map(|memory| format!("{memory} of memory is too little for a database: give it at least {MEMORY_MIN}")));
    let cpu = db.limits.cpu.filter(|cpu| *cpu < CPU_MIN);
    out.extend(cpu.map(|cpu| format!("{cpu} cores are too few for a database: give it at least {CPU_MIN}")));
    out
}

fn validate_one(engine: Engine, name: &str, value: &str) -> Option<String> {
    let is_plain = name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"_.".contains(&b));
    if !is_plain || name.len() > NAME_MAX || !name.starts_with(|first: char| first.is_ascii_lowercase()) {
        return Some(format!("{name:?} is not the name of a setting: use up to {NAME_MAX} of a-z, 0-9, _ and ."));
    }
    if value.len() > VALUE_MAX || value.contains(char::is_control) {
        return Some(format!("the value of {name} must be one line of at most {VALUE_MAX} bytes"));
    }
    let reserved = if engine == Engine::Mysql { MYSQL_RESERVED } else { POSTGRESQL_RESERVED };
    let covers = |pattern: &str| pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix));
    if let Some((reason, _)) = reserved.iter().find(|(_, names)| names.split_whitespace().any(covers)) {
        return Some(format!("{name} cannot be set: {reason}"));
    }
    if engine == Engine::Mysql {
        return (name == TABLE_NAME_CASE && !["0", "1"].contains(&value)).then(|| format!("{name} must be 0 or 1"));
    }
    if name == "wal_level" && value.eq_ignore_ascii_case("minimal") {
        return Some(format!("wal_level must be replica or logical: {REPLICATION}"));
    }
    let (_, least) = POSTGRESQL_MINIMA.iter().find(|(limited, _)| *limited == name)?;
    (!value.parse::<i64>().is_ok_and(|number| number >= *least))
        .then(|| format!("{name} must be a number of at least {least}: {REPLICATION}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_roost_depends_on_are_refused() {
        for (engine, name, value) in [
            (Engine::Mysql, "datadir", "/tmp"),
            (Engine::Mysql, "gtid_domain_id", "2"),
            (Engine::Mysql, "init_connect", ""),
            (Engine::Postgresql, "include", "/etc/passwd"),
            (Engine::Postgresql, "unix_socket_directories", "/tmp"),
            (Engine::Postgresql, "wal_level", "Minimal"),
            (Engine::Postgresql, "max_wal_senders", "0"),
            (Engine::Postgresql, "max_wal_senders", "0x0"),
        ] {
            assert!(validate_one(engine, name, value).is_some_and(|why| why.starts_with(name)), "{name}");
        }
        for (engine, name, value) in [
            (Engine::Mysql, "log_bin_trust_function_creators", "0"),
            (Engine::Mysql, "sql_mode", ""),
            (Engine::Postgresql, "wal_level", "logical"),
            (Engine::Postgresql, "pg_stat_statements.max", "5000"),
            (Engine::Postgresql, "log_line_prefix", "'%m' \\ # "),
        ] {
            assert_eq!(validate_one(engine, name, value), None);
        }
    }

    #[test]
    fn a_setting_is_one_line() {
        for (name, value) in [("a b", "1"), ("", "1"), ("#memory", "1"), ("a=b", "1"), ("A", "1"), ("a", "1\nport=1")] {
            assert!(validate_one(Engine::Postgresql, name, value).is_some(), "{name}");
        }
        assert_eq!(canonical_name("--Max-Connections "), "max_connections");
        let settings = [("a".to_owned(), "b=c".to_owned())].into();
        assert_eq!(render(&settings, Limits { memory: Some(Bytes(5)), cpu: None }), "#memory=5\na=b=c\n");
    }
}
