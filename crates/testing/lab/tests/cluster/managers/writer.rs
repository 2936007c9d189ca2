//! A client that writes continuously, detects the loss of an acknowledged write, and measures the pauses between writes.
//!
//! Each write requires the generation that the last one produced. A store that has lost a write, or a second cluster that never
//! had it, refuses the next write and shows a lower generation.

use super::{
    fixture::{Cluster, TIMEOUT},
    http::ApiSocket,
};
use lab::{OUTSIDE, RequestLoop, Requests, eventually, is_long};
use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

const CONFIG: &str = "counter";

pub struct Writer {
    requests: RequestLoop,
    /// When each write since the last measurement was acknowledged.
    acknowledged: Arc<Mutex<Vec<Instant>>>,
}

impl Writer {
    /// Starts to write through these servers in turn: 50 times a second in the long form of a test, and otherwise 10 times.
    pub fn start(cluster: &Cluster, servers: &[&str]) -> Self {
        // The short timeout keeps a request to a dead leader from lengthening the measured pause.
        let [interval, timeout] = if is_long() { [20, 250] } else { [100, 2000] }.map(Duration::from_millis);
        let sockets: Vec<_> = servers.iter().map(|server| ApiSocket { timeout, ..cluster.socket(server) }).collect();
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let (times, mut generation, mut began) = (Arc::clone(&acknowledged), 0, base::env::instant());
        let requests = Requests::start_with(&cluster.lab.netns(OUTSIDE), move |attempt| {
            std::thread::sleep(interval.saturating_sub(began.elapsed()));
            began = base::env::instant();
            let is_written = write_next(&sockets[attempt as usize % sockets.len()], &mut generation)?;
            times.lock().unwrap().extend(is_written.then(base::env::instant));
            Ok(is_written.then(String::new))
        });
        let writer = Self { requests, acknowledged };
        writer.longest_pause();
        writer
    }

    /// Waits until a write that starts after this call is acknowledged. Returns the longest pause since the previous call.
    #[track_caller]
    pub fn longest_pause(&self) -> Duration {
        let count = || self.acknowledged.lock().unwrap().len();
        let before = count();
        eventually(TIMEOUT, "writes are acknowledged", || count() >= before + 2);
        let mut times = self.acknowledged.lock().unwrap();
        let longest = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
        *times = vec![*times.last().unwrap()];
        longest
    }

    /// Stops writing, and asserts that no acknowledged write was lost.
    #[track_caller]
    pub fn finish(self) {
        self.longest_pause();
        self.requests.stop().assert_none_lost(2);
    }
}

/// Tries to write the version after `generation`, and updates that number. Returns whether the write was acknowledged.
fn write_next(socket: &ApiSocket, generation: &mut u64) -> Result<bool, String> {
    let known = *generation;
    let status = socket.write(CONFIG, known + 1, Some(known)).map(|response| response.status);
    *generation = match status {
        Some(200) => known + 1,
        // An earlier write may have been stored without an acknowledgement.
        Some(409) => socket.read(CONFIG).map_or(known, |stored| stored.generation),
        _ => known,
    };
    if *generation < known {
        return Err(format!("{} has generation {generation} after {known}", socket.path.display()));
    }
    Ok(status == Some(200))
}
