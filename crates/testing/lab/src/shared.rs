//! Runs several short checks on one cluster, which saves starting and removing a cluster for each.

use crate::{Lab, eventually};
use api::{path, resource::Kind};
use std::{
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

/// The timeout for removing what a check has left, on a loaded machine.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs each function with the cluster, and fails at the end if any has panicked. The functions share its images. Their
/// containers, jobs, web servers, databases and volumes are removed after each. One that injects a fault, or that another's
/// objects would disturb, needs a cluster of its own.
#[macro_export]
macro_rules! share {
    ($lab:expr, [$($check:ident),* $(,)?]) => {
        $lab.share(&[$($crate::Check { name: stringify!($check), run: $check }),*])
    };
}

/// One function of a [`share!`](crate::share).
pub struct Check {
    pub name: &'static str,
    pub run: fn(&Lab),
}

impl Lab {
    /// Implements [`share!`](crate::share).
    #[track_caller]
    pub fn share(&self, checks: &[Check]) {
        let mut failed = Vec::new();
        for (index, check) in checks.iter().enumerate() {
            eprintln!("== {}", check.name);
            if catch_unwind(AssertUnwindSafe(|| (check.run)(self))).is_err() {
                failed.push(check.name);
            }
            if checks.get(index + 1).is_some() {
                self.remove_workloads();
            }
        }
        assert!(failed.is_empty(), "these checks have failed: {failed:?}");
    }

    fn remove_workloads(&self) {
        for (kind, noun) in [(Kind::Webserver, "webserver"), (Kind::Db, "db")] {
            if !self.is_empty_list(&path::resources(kind)) {
                self.ok(&[noun, "list", "-q"]).stdout.lines().for_each(|name| drop(self.ok(&[noun, "delete", name])));
            }
        }
        if !self.is_empty_list(path::JOBS) {
            self.ok(&["job", "list", "-q"]).stdout.lines().for_each(|job| drop(self.ok(&["job", "delete", "--detach", job])));
        }
        eventually(CLEAN_UP_TIMEOUT, "the containers of the last check are removed", || {
            if self.is_empty_list(path::CONTAINERS) {
                return true;
            }
            let left = self.containers();
            // The exit codes are not checked, because a container may be going away by itself. A job's instance is killed, so that
            // its stop timeout does not run out.
            for name in left.iter().map(|container| container.name.as_str()) {
                self.roost(&if name.contains('/') { vec!["kill", name] } else { vec!["rm", "--force", name] });
            }
            left.is_empty()
        });
        eventually(CLEAN_UP_TIMEOUT, "the volumes of the last check are removed", || {
            if self.is_empty_list(path::VOLUMES) {
                return true;
            }
            let left = self.ok(&["volume", "list", "-q"]).stdout;
            left.lines().for_each(|name| drop(self.roost(&["volume", "delete", name])));
            left.is_empty()
        });
    }

    /// Whether the API answers with an empty list. A request is much cheaper than a command, which the caller runs in any other
    /// case and which reports errors.
    fn is_empty_list(&self, path: &str) -> bool {
        let get = || {
            let (mut stream, mut response) = (UnixStream::connect(self.socket("s1"))?, String::new());
            stream.set_read_timeout(Some(CLEAN_UP_TIMEOUT))?;
            stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: roost\r\n\r\n").as_bytes())?;
            stream.read_to_string(&mut response).map(|_| response)
        };
        get().is_ok_and(|response| response.trim_end().ends_with("\r\n\r\n[]"))
    }
}
