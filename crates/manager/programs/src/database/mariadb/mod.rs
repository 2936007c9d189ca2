//! The scripts, SQL and configuration that are specific to MariaDB.

mod sql;

use crate::ConfigDir;
use api::resource::Db;
use ipnet::Ipv4Net;

/// The file in which a stopped primary has recorded its last transaction, relative to the data volume.
pub const POSITION_FILE: &str = "mysql/changes.state";

/// Adds MariaDB's files to a database's directory. `replica` is the subnet of the replica's server.
pub fn add_files(dir: &mut ConfigDir, spec: &Db, replica: Option<Ipv4Net>) {
    dir.add_text("engine.sh", include_str!("mysql.sh"));
    dir.add_text("engine_settings.sh", include_str!("mysql_settings.sh"));
    dir.add_text("engine_upgrade.sh", concat!(include_str!("mysql_upgrade.sh"), include_str!("mysql_log.sh")));
    dir.add_text("engine_raw.sh", include_str!("mysql_raw.sh"));
    dir.add_text("my.cnf", include_str!("my.cnf"));
    dir.add_text("wanted.sql", sql::wanted(spec));
    dir.add_text("init_connect.sql", sql::init_connect(spec, replica));
}
