//! Tests that a process killed at any moment loses no acknowledged commit and leaves none half applied.
//!
//! The test runs its own binary as the process to be killed.

use std::{
    collections::BTreeMap,
    io::{Read as _, Write as _},
    path::Path,
    process::{Child, ChildStderr, Command, Stdio},
    time::Duration,
};
use store::{Commit, Entry, Revision, Store, embedded::Embedded};

const THIS_TEST: &str = "crash::a_killed_store_keeps_what_it_acknowledged";
/// The environment variable that marks this process as the one to be killed. Its value is the path of the store to commit to.
const VICTIM_ENV: &str = "ROOST_TEST_STORE_VICTIM";
const ROUNDS: u64 = 12;
/// The maximum number of times the child process is killed. The test goes beyond `ROUNDS` only if a busy machine has acknowledged
/// too few commits.
const MAX_ROUNDS: u64 = 200;
/// The minimum number of acknowledged commits for the test to be meaningful.
const MIN_COMMITS: u64 = 100;
const CLIENTS: u64 = 4;

#[test]
fn a_killed_store_keeps_what_it_acknowledged() {
    if let Ok(path) = std::env::var(VICTIM_ENV) {
        victim(Path::new(&path));
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store");
    let mut acknowledged = BTreeMap::new();
    for round in 0..MAX_ROUNDS {
        if round >= ROUNDS && acknowledged.values().sum::<u64>() >= MIN_COMMITS {
            return;
        }
        for (client, n) in kill_after(&path, kill_delay(round)) {
            let before = acknowledged.insert(client, n);
            assert!(before < Some(n), "client {client} committed {n} after {before:?}");
        }
        runtime().block_on(verify_store(&path, &acknowledged));
    }
    panic!("too little happened in {MAX_ROUNDS} rounds to mean anything: {acknowledged:?}");
}

/// Returns the delay before the child is killed. The first kills hit the creation or opening of the file, and later ones hit
/// the commits.
fn kill_delay(round: u64) -> Duration {
    // Multiples of a large prime spread the rounds over each range.
    let offset = round * 123_457;
    Duration::from_micros(if round < 4 { offset % 20_000 } else { 20_000 + offset % 200_000 })
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// A child process that is killed and reaped when it is dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a committing child process and kills it after `pause`. Returns the acknowledged commits in order, each as a client and
/// its commit number.
fn kill_after(path: &Path, pause: Duration) -> Vec<(u64, u64)> {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([THIS_TEST, "--exact", "--nocapture"]).env(VICTIM_ENV, path);
    let mut child = KillOnDrop(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap());
    let pipe = child.0.stderr.take().unwrap();
    let reader = std::thread::spawn(move || acknowledgements(pipe));
    std::thread::sleep(pause);
    drop(child);
    reader.join().unwrap()
}

/// Parses the acknowledgements that the child printed. An unterminated last line is ignored, because the kill may have cut it
/// off.
fn acknowledgements(mut pipe: ChildStderr) -> Vec<(u64, u64)> {
    let mut said = String::new();
    pipe.read_to_string(&mut said).unwrap();
    let whole = said.rsplit_once('\n').map_or("", |(whole, _)| whole);
    let parse = |line: &str| {
        let (client, n) = line.strip_prefix("done ")?.split_once(' ')?;
        Some((client.parse().ok()?, n.parse().ok()?))
    };
    whole.lines().map(|line| parse(line).unwrap_or_else(|| panic!("the victim printed: {said}"))).collect()
}

/// Runs in the child process, and commits from several clients until it is killed.
fn victim(path: &Path) {
    let store = Embedded::open(path).unwrap();
    runtime().block_on(async {
        futures_util::future::join_all((0..CLIENTS).map(|client| run_client(&store, client))).await;
    });
}

/// Runs one client's commits. Commit `n` writes two keys and the number `n`, and deletes the two keys of commit `n - 3`.
async fn run_client(store: &Embedded, client: u64) {
    let last = format!("last/{client}");
    let found = store.get(&last).await.unwrap();
    let mut revision = found.as_ref().map_or(0, |entry| entry.revision);
    let next = found.map_or(1, |entry| number(&entry) + 1);
    for n in next.. {
        let mut commit = Commit::new().if_unchanged(last.clone(), revision).put(last.clone(), n.to_string());
        for half in ["left", "right"] {
            let size = usize::try_from(n * 37 % 3_000).unwrap();
            commit = commit.put(format!("n/{client}/{n}/{half}"), vec![b'x'; size]);
            if n > 3 {
                commit = commit.delete(format!("n/{client}/{}/{half}", n - 3));
            }
        }
        revision = store.commit(commit).await.unwrap();
        std::io::stderr().write_all(format!("done {client} {n}\n").as_bytes()).unwrap();
    }
}

fn number(entry: &Entry) -> u64 {
    std::str::from_utf8(&entry.value).unwrap().parse().unwrap()
}

async fn verify_store(path: &Path, acknowledged: &BTreeMap<u64, u64>) {
    let store = Embedded::open(path).unwrap();
    let mut commits: Revision = 0;
    for client in 0..CLIENTS {
        let last = store.get(&format!("last/{client}")).await.unwrap().map_or(0, |entry| number(&entry));
        let told = acknowledged.get(&client).copied().unwrap_or(0);
        assert!(last >= told, "client {client} had commit {told} acknowledged, but the store ends at {last}");
        // The store may be ahead of the acknowledgements, but only by the one commit that each client had in flight.
        let (_, entries) = store.read(&format!("n/{client}/")).await.unwrap();
        let mut found: Vec<_> = entries.iter().map(|entry| entry.key.clone()).collect();
        found.sort();
        let numbers = last.saturating_sub(2).max(1)..=last;
        let mut expected: Vec<_> = numbers.flat_map(|n| ["left", "right"].map(|half| format!("n/{client}/{n}/{half}"))).collect();
        expected.sort();
        assert_eq!(found, expected, "client {client} at {last}");
        commits += last;
    }
    assert_eq!(store.read("last/").await.unwrap().0, commits, "the revision counts the commits");
}
