//! The shop: a web server on s1, a database on s3, an instance on each server, and a worker. Each request commits a row.

use crate::{TIMEOUT, ok};
use api::cluster::server::Liveness;
use lab::{Lab, RootFs, TestCommand, eventually};
use std::{fs, path::PathBuf, process::Command};

pub const HOST: &str = "shop.test";
pub const DATABASE_SERVER: &str = "s3";
pub const END_OF_PAGE: &str = "thank you";

/// The page. The query's result and the page are larger than a packet, so that a small MTU breaks both.
const PAGE: &str = r#"#!/bin/sh
if rows=$(/bin/sql "INSERT INTO sales DEFAULT VALUES RETURNING repeat('x', 4000)"); then
  printf 'Content-Type: text/plain\r\n\r\n%s\nthank you\n' "$rows"
else
  printf 'Status: 500 Internal Server Error\r\n\r\n'
fi
"#;
const WORKER: &str = "#!/bin/sh\nwhile sleep 2; do /bin/sql 'DELETE FROM sales' >/dev/null; done\n";

/// Runs a script on the host, and returns its output.
fn shell(script: &str, argument: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", script, argument]);
    TestCommand::new(command).timeout(TIMEOUT).run().assert_code(0).stdout
}

/// Returns the host's path of the state directory of the database's server.
pub fn disk(lab: &Lab) -> PathBuf {
    lab.server_dir(DATABASE_SERVER).join("lib")
}

/// Runs a script with that directory as `$0`. It first checks that the directory is a file system of its own, because `fsfreeze`
/// would otherwise freeze the host's.
pub fn on_disk(lab: &Lab, script: &str) {
    shell(
        &format!("findmnt -n -o SOURCE --mountpoint \"$0\" | grep -q '^/dev/loop'; {script}"),
        &disk(lab).display().to_string(),
    );
}

/// Runs `work` while the database's server is off.
fn while_off(lab: &Lab, work: impl FnOnce(&str)) {
    lab.sandbox(&["kill", DATABASE_SERVER]).run().assert_code(0);
    work(&lab.files().join("disk.ext4").display().to_string());
    lab.sandbox(&["start", DATABASE_SERVER]).run().assert_code(0);
    eventually(TIMEOUT, "every server is back", || lab.server_views().iter().all(|view| view.liveness == Liveness::Alive));
}

/// Moves the state directory of the database's server to an ext4 file system, which a test can freeze.
pub fn add_disk(lab: &Lab) {
    while_off(lab, |image| {
        let script =
            format!("mkfs.ext4 -q -m 0 -N 80000 -d \"$0\" '{image}' 2G; mount -o loop '{image}' \"$0\"; chmod 711 \"$0\"");
        shell(&script, &disk(lab).display().to_string());
    });
}

/// Mounts a copy of the disk in its place, because another mount namespace may still hold the failed file system.
pub fn mount_disk_again(lab: &Lab) {
    while_off(lab, |image| {
        let copy = format!("cp --sparse=always '{image}' '{image}.new'; mv '{image}.new' '{image}'");
        on_disk(lab, &format!("umount --lazy \"$0\"; {copy}; mount -o loop '{image}' \"$0\""));
    });
}

/// Returns BusyBox with the shop's scripts, and with the host's `psql` and its libraries.
fn root_file_system() -> RootFs {
    let list = r#"psql=$(ls /usr/lib/postgresql/*/bin/psql | tail -n 1); echo "$psql"; ldd "$psql" | grep -o '/[^ ]*'"#;
    let (files, mut root) = (shell(list, "sh"), RootFs::tiny().dir("lib").dir("www/cgi-bin"));
    let names = Vec::from_iter(files.lines().map(|path| path.rsplit('/').next().unwrap()));
    for (path, name) in files.lines().zip(&names) {
        root = root.program(&format!("lib/{name}"), &fs::read(path).unwrap());
    }
    let loader = names.iter().find(|name| name.starts_with("ld-")).unwrap();
    let sql = format!("#!/bin/sh\nexec /lib/{loader} --library-path /lib /lib/psql -XqAtw -h orders -U shop shop -c \"$1\"\n");
    root.program("bin/sql", sql.as_bytes())
        .program("bin/worker", WORKER.as_bytes())
        .program("www/cgi-bin/index.cgi", PAGE.as_bytes())
}

pub fn deploy() -> Lab {
    let lab = Lab::up(3);
    add_disk(&lab);
    ["nginx", "postgresql"].into_iter().for_each(|app| lab.import_app_image(app));
    lab.import("base", root_file_system());
    ok(&lab, "webserver add s1 -n edge");
    ok(&lab, &format!("db add postgresql {DATABASE_SERVER} shop shop -n orders -p secret"));
    ok(&lab, "db allow orders --add cluster");
    ok(&lab, "image share base");
    let create =
        ["run", "--rm", "-e", "PGPASSWORD=secret", "base", "/bin/sql", "CREATE TABLE sales (at timestamp DEFAULT now())"];
    lab.command(&create).timeout(TIMEOUT).run().assert_code(0);
    let folder = lab.files().join("shop");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), "FROM base\nRUN rm /www/index.html\nEXPOSE 80\nSTOPSIGNAL SIGKILL\n").unwrap();
    fs::write(folder.join("Procfile"), "web: exec httpd -f -p 80 -h /www\nworker: exec /bin/worker\n").unwrap();
    let flags = "--port 80 --min 3 --max 3 --database none --backup-to none -e DB_HOST=orders -e PGPASSWORD=secret -y";
    ok(&lab, &format!("autopilot {} --url http://{HOST} {flags}", folder.display()));
    assert_eq!(lab.servers().iter().filter(|server| lab.instances_on("shop", server).len() == 1).count(), 3);
    lab
}
