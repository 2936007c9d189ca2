//! Tests the accept loop with a scripted listener.

use super::{ACCEPT_PAUSE, ConnectionPermit, accept};
use base::supervise::Scope;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::{
    cell::{Cell, RefCell},
    future::ready,
    io,
    process::Command,
};
use tokio::time::sleep;

/// The limit of open files under which the listener runs.
const OPEN_FILES: u64 = 64;
/// The variable that is set in the process which runs the test with that limit.
const CHILD_ENV: &str = "ROOST_TEST_FEW_FILES";

#[test]
fn a_listener_survives_errors_and_leaves_an_eighth_of_the_descriptors_free() {
    // The limit applies to a whole process, which other tests may share.
    if std::env::var_os(CHILD_ENV).is_some() {
        setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES, getrlimit(Resource::RLIMIT_NOFILE).unwrap().1).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(fail_and_then_fill());
    } else {
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.arg("a_listener_survives_errors").env(CHILD_ENV, "1").output().unwrap();
        assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
    }
}

/// Runs a listener that fails three times, and then always has a connection waiting.
async fn fail_and_then_fill() {
    let (scope, calls, open) = (Scope::new(), Cell::new(0_usize), RefCell::new(Vec::<ConnectionPermit>::new()));
    let errors = [libc::EMFILE, libc::ENFILE, libc::ECONNABORTED];
    let next = || {
        let error = errors.get(calls.replace(calls.get() + 1));
        ready(error.map_or(Ok(()), |code| Err(io::Error::from_raw_os_error(*code))))
    };
    let serving = accept(next, &scope, |(), permit| {
        open.borrow_mut().push(permit);
        ready(())
    });
    let counts = || (calls.get(), open.borrow().len());
    let checks = async {
        sleep(ACCEPT_PAUSE / 2).await;
        assert_eq!(counts(), (1, 0), "an error is followed by a pause");
        sleep(ACCEPT_PAUSE * 10).await;
        assert_eq!(counts(), (3 + 56, 56), "errors use up no permit, and nothing is accepted beyond the limit");
        open.borrow_mut().truncate(50);
        sleep(ACCEPT_PAUSE).await;
        assert_eq!(counts(), (3 + 56 + 6, 56), "each closed connection admits another");
        scope.stop();
    };
    let (served, ()) = tokio::join!(serving, checks);
    served.unwrap();
}
