//! The scripts, SQL and configuration that are specific to PostgreSQL.

mod sql;

use crate::ConfigDir;
use api::resource::{Db, db::TlsMode};
use ipnet::Ipv4Net;

/// The file in which a stopped primary has recorded its last transaction, relative to the data volume.
pub const POSITION_FILE: &str = "postgresql/global/pg_control";

/// Adds PostgreSQL's files to a database's directory. `replica` is the subnet of the replica's server.
pub fn add_files(dir: &mut ConfigDir, spec: &Db, replica: Option<Ipv4Net>) {
    dir.add_text("engine.sh", include_str!("postgresql.sh"));
    dir.add_text("engine_settings.sh", include_str!("postgresql_settings.sh"));
    dir.add_text("engine_upgrade.sh", concat!(include_str!("postgresql_upgrade.sh"), include_str!("postgresql_log.sh")));
    dir.add_text("engine_raw.sh", include_str!("postgresql_raw.sh"));
    dir.add_text("wanted.sql", sql::wanted(spec));
    let kind = if spec.tls.mode == TlsMode::Required { "\nhostssl " } else { "\nhost " };
    dir.add_text("pg_hba.conf", sql::hba(spec, replica).replace("\nhost ", kind));
    add_extensions(dir, spec);
}

/// Adds the list of extensions and the script that creates them, if the instance has any.
fn add_extensions(dir: &mut ConfigDir, spec: &Db) {
    let names: Vec<&str> = spec.extensions.iter().map(|one| one.sql_name()).collect();
    if !names.is_empty() {
        dir.add_text("extensions", format!("{}\n", names.join(" ")));
        dir.add_text("extensions.sh", include_str!("postgresql_extensions.sh"));
    }
}
