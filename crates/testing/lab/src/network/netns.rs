//! Lets a test's threads enter a server's network namespace and act as clients there.

use nix::sched::{CloneFlags, setns};
use std::{fs::File, sync::Arc};

/// An open handle that keeps a network namespace usable.
#[derive(Clone)]
pub struct Netns {
    namespace: Arc<File>,
}

impl Netns {
    /// Opens the network namespace of the process `pid`.
    #[track_caller]
    pub(crate) fn from_pid(pid: i32) -> Self {
        let path = format!("/proc/{pid}/ns/net");
        Self { namespace: Arc::new(File::open(&path).unwrap_or_else(|error| panic!("{path}: {error}"))) }
    }

    /// Moves the calling thread into the namespace permanently.
    pub(crate) fn enter(&self) {
        setns(&*self.namespace, CloneFlags::CLONE_NEWNET).unwrap_or_else(|error| panic!("enter a network namespace: {error}"));
    }

    /// Runs `work` on a new thread inside the namespace and returns its result.
    #[track_caller]
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let done = std::thread::scope(|scope| {
            scope
                .spawn(|| {
                    self.enter();
                    work()
                })
                .join()
        });
        done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}
