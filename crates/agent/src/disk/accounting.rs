//! Who may have how much of the disk, and who has taken too much of it. Pure.
//!
//! Nobody is weighed without need: as long as less has been taken from the disk than a container may still take, it cannot have taken
//! more than that. So what is looked at all the time is one number, the room that is left.

use std::{collections::BTreeMap, time::Duration};

/// With less than a fiftieth of the disk left, within these bounds, it counts as nearly full.
const LOW_BYTES_RANGE: (u64, u64) = (16 << 20, 1 << 30);
/// The same of files (inodes), of which some file systems have a fixed number.
const LOW_FILES_RANGE: (u64, u64) = (256, 10_000);
/// Part of a limit that is not watched, so that one who is close to it is not weighed all the time.
const TOLERANCE_DIVISOR: u64 = 64;
/// What the fastest disks take in a second.
const MAX_WRITE_RATE: Size = Size { bytes: 8 << 30, files: 500_000 };

/// Bytes and files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub bytes: u64,
    pub files: u64,
}

impl Size {
    /// What is more in this than in another.
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_sub(other.bytes), files: self.files.saturating_sub(other.files) }
    }

    /// Both together.
    pub const fn saturating_add(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), files: self.files.saturating_add(other.files) }
    }

    /// So manieth part.
    pub const fn divided_by(self, divisor: u64) -> Self {
        Self { bytes: self.bytes / divisor, files: self.files / divisor }
    }

    /// As much as another of either.
    pub const fn reaches(self, other: Self) -> bool {
        self.bytes >= other.bytes || self.files >= other.files
    }
}

/// A file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub free: Size,
    pub total: Size,
}

impl DiskSpace {
    /// With less than this it is nearly full.
    pub fn low_threshold(&self) -> Size {
        let Size { bytes, files } = self.total.divided_by(50);
        Size {
            bytes: bytes.clamp(LOW_BYTES_RANGE.0, LOW_BYTES_RANGE.1),
            files: files.clamp(LOW_FILES_RANGE.0, LOW_FILES_RANGE.1),
        }
    }

    /// For so long it cannot become nearly full, however fast it is.
    pub fn time_to_fill(&self) -> Duration {
        let Size { bytes, files } = self.free.saturating_sub(self.low_threshold());
        Duration::from_millis((bytes / (MAX_WRITE_RATE.bytes / 1000)).min(files / (MAX_WRITE_RATE.files / 1000)))
    }

    /// Nearly full.
    pub fn is_nearly_full(&self) -> bool {
        !self.low_threshold().saturating_sub(self.free).is_zero()
    }
}

impl Size {
    const fn is_zero(self) -> bool {
        self.bytes == 0 && self.files == 0
    }
}

/// What a container has on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// Files it changed, and its logs: its limit is about these.
    pub own: Size,
    /// Volumes it can write to.
    pub volumes: Size,
}

/// A container that takes room, with its limit in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer<K> {
    pub key: K,
    pub limit: Option<u64>,
}

/// Why a container has to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// It has so much, which is more than it may have.
    OverLimit(u64),
    /// It has taken so many bytes of a disk that is nearly full: more than anybody else, lately.
    FilledDisk(u64),
    /// It has made so many files where there can be hardly any more.
    ExhaustedInodes(u64),
}

/// What is known of the disk and of those on it.
pub struct DiskAccounting<K> {
    free: Option<Size>,
    /// All that was taken from the disk since the beginning, by whomever.
    consumed: Size,
    /// That, when somebody was last looked for who fills the disk.
    consumed_at_last_search: Size,
    measurements: BTreeMap<K, Measurement>,
}

#[derive(Clone, Copy)]
struct Measurement {
    usage: DiskUsage,
    /// What it had when all was well.
    baseline: DiskUsage,
    /// What had been taken from the disk when it was weighed.
    consumed_at: Size,
}

impl<K: Ord + Clone> DiskAccounting<K> {
    /// Nobody is known; who is weighed before [`Shares::look`] was there before.
    pub const fn new() -> Self {
        let nothing = Size { bytes: 0, files: 0 };
        Self { free: None, consumed: nothing, consumed_at_last_search: nothing, measurements: BTreeMap::new() }
    }

    /// Whether the disk was looked at before.
    pub const fn is_initialised(&self) -> bool {
        self.free.is_some()
    }

    /// So much room is left; these are there.
    pub fn update(&mut self, space: &DiskSpace, holders: &[Consumer<K>]) {
        let before = self.free.replace(space.free).unwrap_or(space.free);
        self.consumed = self.consumed.saturating_add(before.saturating_sub(space.free));
        self.measurements.retain(|key, _| holders.iter().any(|holder| holder.key == *key));
    }

    /// Whoever fills the disk is to be looked for: it is nearly full, and more was taken since that was last done.
    fn is_being_filled(&self, space: &DiskSpace) -> bool {
        space.is_nearly_full()
            && self.consumed.saturating_sub(self.consumed_at_last_search).reaches(space.low_threshold().divided_by(8))
    }

    /// Who has to be weighed before anything can be said. When nobody has to, the one whose weight is the oldest, if much was taken since.
    pub fn due_for_measurement(&self, space: &DiskSpace, holders: &[Consumer<K>]) -> Vec<K> {
        let filled = self.is_being_filled(space);
        let must = |holder: &&Consumer<K>| {
            let Some(known) = self.measurements.get(&holder.key) else { return true };
            let since = self.consumed.saturating_sub(known.consumed_at);
            let reaches = |limit: u64| since.bytes >= limit.saturating_sub(known.usage.own.bytes).max(limit / TOLERANCE_DIVISOR);
            (filled && !since.is_zero()) || holder.limit.is_some_and(reaches)
        };
        let urgent: Vec<K> = holders.iter().filter(must).map(|holder| holder.key.clone()).collect();
        if !urgent.is_empty() || space.is_nearly_full() {
            return urgent;
        }
        let oldest = self.measurements.iter().min_by_key(|(_, known)| known.consumed_at.bytes);
        oldest
            .filter(|(_, known)| self.consumed.saturating_sub(known.consumed_at).reaches(space.low_threshold()))
            .map(|(key, _)| key.clone())
            .into_iter()
            .collect()
    }

    /// Somebody has this weight. Who came since the first look began with nothing but their volumes.
    pub fn record_usage(&mut self, space: &DiskSpace, key: K, usage: DiskUsage) {
        let fresh = if self.free.is_some() { DiskUsage { own: Size::default(), ..usage } } else { usage };
        let baseline = match self.measurements.get(&key) {
            None => fresh,
            Some(known) if space.is_nearly_full() => known.baseline,
            Some(_) => usage,
        };
        self.measurements.insert(key, Measurement { usage, baseline, consumed_at: self.consumed });
    }

    /// Who has to stop. Everybody who is due has been weighed.
    pub fn find_violations(&mut self, space: &DiskSpace, holders: &[Consumer<K>]) -> Vec<(K, Violation)> {
        let over = holders.iter().filter_map(|holder| {
            let has = self.measurements.get(&holder.key)?.usage.own.bytes;
            (has > holder.limit?).then(|| (holder.key.clone(), Violation::OverLimit(has)))
        });
        let mut out: Vec<_> = over.collect();
        if out.is_empty() && self.is_being_filled(space) {
            out.extend(self.largest_grower(space));
            self.consumed_at_last_search = self.consumed;
            self.measurements.values_mut().for_each(|known| known.baseline = known.usage);
        }
        out
    }

    /// Who has grown most of what is short, if by an amount that counts.
    fn largest_grower(&self, space: &DiskSpace) -> Option<(K, Violation)> {
        let (low, bytes) = (space.low_threshold().divided_by(16), space.free.bytes < space.low_threshold().bytes);
        let grown = |known: &Measurement| {
            known
                .usage
                .own
                .saturating_sub(known.baseline.own)
                .saturating_add(known.usage.volumes.saturating_sub(known.baseline.volumes))
        };
        let measure = |size: Size| if bytes { size.bytes } else { size.files };
        let (key, known) = self.measurements.iter().max_by_key(|(_, known)| measure(grown(known)))?;
        let took = measure(grown(known));
        let verdict = if bytes { Violation::FilledDisk(took) } else { Violation::ExhaustedInodes(took) };
        (took >= measure(low)).then(|| (key.clone(), verdict))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const M: u64 = 1 << 20;

    fn space(free: u64) -> DiskSpace {
        DiskSpace { free: Size { bytes: free * M, files: 5000 }, total: Size { bytes: 1000 * M, files: 10_000 } }
    }

    fn own_usage(megabytes: u64) -> DiskUsage {
        DiskUsage { own: Size { bytes: megabytes * M, files: 1 }, ..DiskUsage::default() }
    }

    fn consumers(limits: [Option<u64>; 3]) -> Vec<Consumer<char>> {
        ['a', 'b', 'c'].into_iter().zip(limits).map(|(key, limit)| Consumer { key, limit: limit.map(|m| m * M) }).collect()
    }

    /// Everybody is known, and the disk has this much room.
    fn measured_accounting(free: u64, all: &[Consumer<char>]) -> DiskAccounting<char> {
        let mut shares = DiskAccounting::new();
        assert_eq!(shares.due_for_measurement(&space(free), all), ['a', 'b', 'c']);
        all.iter().for_each(|holder| shares.record_usage(&space(free), holder.key, own_usage(100)));
        shares.update(&space(free), all);
        shares
    }

    #[test]
    fn time_to_fill_grows_with_free_space() {
        let space = |free: u64| DiskSpace {
            free: Size { bytes: free << 30, files: u64::MAX },
            total: Size { bytes: 100 << 30, files: u64::MAX },
        };
        assert_eq!([0, 1, 9, 81].map(|free| space(free).time_to_fill().as_secs()), [0, 0, 1, 10]);
        let few_files = DiskSpace { free: Size { files: 60_000, ..space(81).free }, ..space(81) };
        assert_eq!(few_files.time_to_fill(), Duration::from_millis(100));
    }

    #[test]
    fn a_container_is_not_measured_before_it_can_have_reached_its_limit() {
        let all = consumers([Some(110), Some(300), None]);
        let mut shares = measured_accounting(500, &all);
        assert!(shares.due_for_measurement(&space(500), &all).is_empty());
        shares.update(&space(495), &all);
        assert!(shares.due_for_measurement(&space(495), &all).is_empty());
        shares.update(&space(489), &all);
        assert_eq!(shares.due_for_measurement(&space(489), &all), ['a']);
        shares.record_usage(&space(489), 'a', own_usage(105));
        assert!(shares.find_violations(&space(489), &all).is_empty());
        shares.update(&space(483), &all);
        assert_eq!(shares.due_for_measurement(&space(483), &all), ['a']);
        shares.record_usage(&space(483), 'a', own_usage(111));
        assert_eq!(shares.find_violations(&space(483), &all), [('a', Violation::OverLimit(111 * M))]);
    }

    #[test]
    fn only_the_container_that_filled_the_disk_is_stopped() {
        let all = consumers([None, None, None]);
        let mut shares = measured_accounting(500, &all);
        shares.update(&space(2), &all);
        assert_eq!(shares.due_for_measurement(&space(2), &all), ['a', 'b', 'c']);
        for (key, usage) in [('a', own_usage(102)), ('b', own_usage(590)), ('c', own_usage(100))] {
            shares.record_usage(&space(2), key, usage);
        }
        assert_eq!(shares.find_violations(&space(2), &all), [('b', Violation::FilledDisk(490 * M))]);
        // It stays full, since the files stay: the others may go on as long as they take little.
        shares.update(&space(1), &all);
        assert!(shares.due_for_measurement(&space(1), &all).is_empty() && shares.find_violations(&space(1), &all).is_empty());
        shares.update(&space(19), &all);
        shares.update(&space(10), &all);
        shares.record_usage(&space(10), 'c', own_usage(109));
        assert!(matches!(shares.find_violations(&space(10), &all)[..], [('c', Violation::FilledDisk(_))]));
    }

    #[test]
    fn no_container_is_stopped_if_something_else_filled_the_disk() {
        let all = consumers([None, None, None]);
        let mut shares = measured_accounting(500, &all);
        shares.update(&space(0), &all);
        for key in shares.due_for_measurement(&space(0), &all) {
            shares.record_usage(&space(0), key, own_usage(100));
        }
        assert!(shares.find_violations(&space(0), &all).is_empty());
        assert!(shares.due_for_measurement(&space(0), &all).is_empty(), "and nobody is weighed again and again");
    }

    #[test]
    fn exhausting_inodes_or_filling_a_volume_is_detected() {
        let all = consumers([None, None, None]);
        let mut shares = measured_accounting(500, &all);
        let few = DiskSpace { free: Size { bytes: 400 * M, files: 3 }, ..space(0) };
        shares.update(&few, &all);
        let many = DiskUsage { own: Size { bytes: 100 * M, files: 4990 }, ..DiskUsage::default() };
        for (key, usage) in [('a', own_usage(190)), ('b', own_usage(100)), ('c', many)] {
            shares.record_usage(&few, key, usage);
        }
        assert_eq!(shares.find_violations(&few, &all), [('c', Violation::ExhaustedInodes(4989))]);
        let mut shares = measured_accounting(500, &all);
        shares.update(&space(3), &all);
        let volume = DiskUsage { volumes: Size { bytes: 450 * M, files: 1 }, ..own_usage(100) };
        for (key, usage) in [('a', own_usage(120)), ('b', volume), ('c', own_usage(100))] {
            shares.record_usage(&space(3), key, usage);
        }
        assert!(matches!(shares.find_violations(&space(3), &all)[..], [('b', Violation::FilledDisk(_))]));
    }

    #[test]
    fn a_new_containers_existing_volume_does_not_count_as_growth() {
        let all = consumers([None, None, None]);
        let mut shares = DiskAccounting::new();
        shares.update(&space(500), &[]);
        shares.update(&space(4), &all);
        let old = DiskUsage { volumes: Size { bytes: 800 * M, files: 1 }, ..own_usage(1) };
        for (key, usage) in [('a', old), ('b', own_usage(300)), ('c', own_usage(2))] {
            shares.record_usage(&space(4), key, usage);
        }
        assert!(matches!(shares.find_violations(&space(4), &all)[..], [('b', Violation::FilledDisk(_))]));
    }

    #[test]
    fn measurements_are_refreshed_one_at_a_time_after_much_is_written() {
        let all = consumers([None, None, None]);
        let mut shares = measured_accounting(500, &all);
        shares.update(&space(470), &all);
        assert_eq!(shares.due_for_measurement(&space(470), &all), ['a']);
        shares.record_usage(&space(470), 'a', own_usage(130));
        assert_eq!(shares.due_for_measurement(&space(470), &all), ['b']);
    }
}
