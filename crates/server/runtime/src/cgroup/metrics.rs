//! Reads a cgroup's metrics from the files that the kernel documents for cgroups v1 and v2.

use super::{CgroupLayout, nested, parse_key};
use driver::counters::Reading;
use std::{fs, time::Duration};

/// `cpuacct.stat` counts in ticks of USER_HZ, which is 100 on every architecture that Roost runs on.
const TICK_MILLIS: u64 = 10;

impl CgroupLayout {
    /// Reads the metrics of the cgroup. Returns `None` if it has no processes.
    pub fn metrics(&self, path: &str) -> Option<Reading> {
        let reading = match self {
            Self::V1 { .. } => self.metrics_v1(path),
            Self::V2 { .. } => self.metrics_v2(path),
        };
        let oom_kills = self.oom_kills(path);
        // Read the thread count last. If the cgroup was removed meanwhile, the earlier reads returned zeros, which would look
        // like a counter reset.
        let threads = self.read_number("pids", path, "pids.current");
        (threads > 0).then_some(Reading { oom_kills, threads, ..reading })
    }

    /// Returns the bytes that the cgroup and its descendants have read from and written to block devices.
    pub fn disk_io(&self, path: &str) -> u64 {
        let (disks, marks) = match self {
            Self::V1 { .. } => {
                (self.read_text("blkio", path, "blkio.throttle.io_service_bytes_recursive"), [" Read ", " Write "])
            }
            Self::V2 { .. } => (self.read_text("", path, "io.stat"), [" rbytes=", " wbytes="]),
        };
        marks.into_iter().map(|mark| sum_over_disks(&disks, mark)).sum()
    }

    fn read_text(&self, controller: &str, path: &str, file: &str) -> String {
        self.file(controller, path, file).and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default()
    }

    fn metrics_v1(&self, path: &str) -> Reading {
        let (cpu, modes) = (self.read_text("cpu", path, "cpu.stat"), self.read_text("cpuacct", path, "cpuacct.stat"));
        let (memory, kinds) =
            (self.read_number("memory", path, "memory.usage_in_bytes"), self.read_text("memory", path, "memory.stat"));
        let disks = self.read_text("blkio", path, "blkio.throttle.io_service_bytes_recursive");
        Reading {
            cpu: Duration::from_nanos(self.read_number("cpuacct", path, "cpuacct.usage")),
            user: Duration::from_millis(parse_key(&modes, "user") * TICK_MILLIS),
            system: Duration::from_millis(parse_key(&modes, "system") * TICK_MILLIS),
            periods: parse_key(&cpu, "nr_periods"),
            throttled_periods: parse_key(&cpu, "nr_throttled"),
            throttled: Duration::from_nanos(parse_key(&cpu, "throttled_time")),
            memory,
            working_set: memory.saturating_sub(parse_key(&kinds, "total_inactive_file")),
            rss: parse_key(&kinds, "total_rss"),
            cache: parse_key(&kinds, "total_cache"),
            read: sum_over_disks(&disks, " Read "),
            written: sum_over_disks(&disks, " Write "),
            ..Reading::default()
        }
    }

    fn metrics_v2(&self, path: &str) -> Reading {
        let [cpu, kinds, disks] = ["cpu.stat", "memory.stat", "io.stat"].map(|file| self.read_text("", path, file));
        let (memory, time) = (self.read_number("", path, "memory.current"), |key| Duration::from_micros(parse_key(&cpu, key)));
        // Throttling counts only in the cgroup whose quota ran out, and `inner` of a system container has the same quota.
        let inner = self.read_text("", &format!("{path}/{}", nested::INNER), "cpu.stat");
        let throttling = |key| parse_key(&cpu, key).max(parse_key(&inner, key));
        Reading {
            cpu: time("usage_usec"),
            user: time("user_usec"),
            system: time("system_usec"),
            periods: throttling("nr_periods"),
            throttled_periods: throttling("nr_throttled"),
            throttled: Duration::from_micros(throttling("throttled_usec")),
            memory,
            working_set: memory.saturating_sub(parse_key(&kinds, "inactive_file")),
            rss: parse_key(&kinds, "anon"),
            cache: parse_key(&kinds, "file"),
            read: sum_over_disks(&disks, " rbytes="),
            written: sum_over_disks(&disks, " wbytes="),
            ..Reading::default()
        }
    }
}

/// Sums the numbers that follow the label `mark` in a cgroup's I/O statistics, which have one such number per disk.
fn sum_over_disks(text: &str, mark: &str) -> u64 {
    text.split(mark).skip(1).filter_map(|rest| rest.split_whitespace().next()?.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_v2_are_read() {
        let top = tempfile::tempdir().unwrap();
        let layout = CgroupLayout::V2 { mount: top.path().to_owned() };
        assert_eq!(layout.metrics(""), None);
        for (file, text) in [
            (
                "cpu.stat",
                "usage_usec 3000\nuser_usec 2000\nsystem_usec 1000\nnr_periods 9\nnr_throttled 4\nthrottled_usec 5000\n",
            ),
            ("memory.stat", "anon_thp 1\nanon 60\nfile_mapped 2\nfile 30\ninactive_file 20\n"),
            ("memory.current", "100\n"),
            ("io.stat", "8:0 rbytes=1 wbytes=20 rios=7 wios=7\n8:16 rbytes=2 wbytes=30 rios=7 wios=7\n"),
            ("pids.current", "2\n"),
        ] {
            fs::write(top.path().join(file), text).unwrap();
        }
        let seen = layout.metrics("").unwrap();
        assert_eq!([seen.cpu, seen.user, seen.system, seen.throttled].map(|time| time.as_millis()), [3, 2, 1, 5]);
        assert_eq!(
            [seen.working_set, seen.rss, seen.cache, seen.read, seen.written, seen.throttled_periods],
            [80, 60, 30, 3, 50, 4]
        );
        assert_eq!(sum_over_disks("8:0 Read 5\n8:0 Write 7\n8:16 Read 6\nTotal 18\n", " Read "), 11);
    }
}
