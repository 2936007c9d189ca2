//! Decides, without side effects, which containers have exceeded their disk limit or are filling the disk.
//!
//! Measuring a container is expensive, so it is only done when needed. While the whole disk has lost less free space than a
//! container has left under its limit, the container cannot have exceeded the limit. Only the disk's free space is therefore
//! polled constantly.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The bounds of the low-space threshold in bytes. Within them, the disk counts as nearly full when less than 2% is free.
const LOW_BYTES_RANGE: (u64, u64) = (16 << 20, 1 << 30);
/// The bounds of the low-space threshold in inodes, of which some file systems have a fixed number.
const LOW_FILES_RANGE: (u64, u64) = (256, 10_000);
/// A container's disk limit divided by this number is the tolerance with which the limit is enforced. The tolerance keeps a
/// container close to its limit from being measured constantly.
const TOLERANCE_DIVISOR: u64 = 64;
/// Caches must leave the disk's size divided by this number free, but no more than [`CACHE_HEADROOM_MAX`].
const CACHE_HEADROOM_DIVISOR: u64 = 10;
const CACHE_HEADROOM_MAX: Size = Size { bytes: 10 << 30, files: 1_000_000 };
/// The most that the fastest disks can write in one second.
const MAX_WRITE_RATE: Size = Size { bytes: 8 << 30, files: 500_000 };

/// An amount of disk usage, in bytes and in files (inodes).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub bytes: u64,
    pub files: u64,
}

impl Size {
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_sub(other.bytes), files: self.files.saturating_sub(other.files) }
    }

    pub const fn saturating_add(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), files: self.files.saturating_add(other.files) }
    }

    pub const fn divided_by(self, divisor: u64) -> Self {
        Self { bytes: self.bytes / divisor, files: self.files / divisor }
    }

    /// Returns whether this size is at least `other` in bytes or in number of files.
    pub const fn reaches(self, other: Self) -> bool {
        self.bytes >= other.bytes || self.files >= other.files
    }
}

/// The free and total space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub free: Size,
    pub total: Size,
}

impl DiskSpace {
    /// Returns the free space below which the disk counts as nearly full.
    pub fn low_threshold(&self) -> Size {
        let Size { bytes, files } = self.total.divided_by(50);
        Size {
            bytes: bytes.clamp(LOW_BYTES_RANGE.0, LOW_BYTES_RANGE.1),
            files: files.clamp(LOW_FILES_RANGE.0, LOW_FILES_RANGE.1),
        }
    }

    /// Returns the shortest time in which the disk could become nearly full, at the maximum write rate.
    pub fn time_to_fill(&self) -> Duration {
        let Size { bytes, files } = self.free.saturating_sub(self.low_threshold());
        Duration::from_millis((bytes / (MAX_WRITE_RATE.bytes / 1000)).min(files / (MAX_WRITE_RATE.files / 1000)))
    }

    /// Whether enough is free to keep data that only saves time.
    pub fn has_room_for_caches(&self) -> bool {
        let Size { bytes, files } = self.total.divided_by(CACHE_HEADROOM_DIVISOR);
        let headroom = Size { bytes: bytes.min(CACHE_HEADROOM_MAX.bytes), files: files.min(CACHE_HEADROOM_MAX.files) };
        headroom.saturating_sub(self.free).is_zero() && !self.is_nearly_full()
    }

    pub fn is_nearly_full(&self) -> bool {
        !self.low_threshold().saturating_sub(self.free).is_zero()
    }
}

impl Size {
    const fn is_zero(self) -> bool {
        self.bytes == 0 && self.files == 0
    }
}

/// A container's measured disk usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// The container's writable layer and logs. The disk limit applies to these.
    pub own: Size,
    /// The volumes that the container can write to.
    pub volumes: Size,
}

/// A container that uses disk space, with its limit in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer<K> {
    pub key: K,
    pub limit: Option<u64>,
}

/// The reason why a container must be stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// The container uses this many bytes, which exceeds its limit.
    OverLimit(u64),
    /// The disk is nearly full, and the container recently grew by this many bytes, more than any other.
    FilledDisk(u64),
    /// The disk is nearly out of inodes, and the container recently created this many files, more than any other.
    ExhaustedInodes(u64),
}

/// Tracks the disk's free space and the last measured usage of each container.
pub struct DiskAccounting<K> {
    free: Option<Size>,
    /// The sum of all decreases in free space since tracking started, whatever caused them.
    consumed: Size,
    /// The value of `consumed` at the last search for a container that is filling the disk.
    consumed_at_last_search: Size,
    measurements: BTreeMap<K, Measurement>,
}

#[derive(Clone, Copy)]
struct Measurement {
    usage: DiskUsage,
    /// The container's usage before the disk became nearly full. Growth is measured from here.
    baseline: DiskUsage,
    /// The value of [`DiskAccounting::consumed`] at the time of the measurement.
    consumed_at: Size,
}

impl<K: Ord + Clone> DiskAccounting<K> {
    /// Creates an empty tracker. Usage that is recorded before the first [`DiskAccounting::update`] counts as pre-existing, not
    /// as growth.
    pub const fn new() -> Self {
        let nothing = Size { bytes: 0, files: 0 };
        Self { free: None, consumed: nothing, consumed_at_last_search: nothing, measurements: BTreeMap::new() }
    }

    /// Returns whether [`DiskAccounting::update`] has been called.
    pub const fn is_initialised(&self) -> bool {
        self.free.is_some()
    }

    /// Records the disk's current free space, and drops the measurements of containers that are no longer listed.
    pub fn update(&mut self, space: &DiskSpace, holders: &[Consumer<K>]) {
        let before = self.free.replace(space.free).unwrap_or(space.free);
        self.consumed = self.consumed.saturating_add(before.saturating_sub(space.free));
        let listed = holders.iter().map(|holder| &holder.key);
        if self.measurements.keys().ne(listed.clone()) {
            let listed: BTreeSet<&K> = listed.collect();
            self.measurements.retain(|key, _| listed.contains(key));
        }
    }

    /// Returns whether to search for a container that is filling the disk: the disk is nearly full, and more has been consumed
    /// since the last search.
    fn is_being_filled(&self, space: &DiskSpace) -> bool {
        space.is_nearly_full()
            && self.consumed.saturating_sub(self.consumed_at_last_search).reaches(space.low_threshold().divided_by(8))
    }

    /// Returns the containers whose usage must be measured before violations are checked. If there are none and the disk is not
    /// nearly full, returns the container with the oldest measurement, once free space has dropped by the low-space threshold
    /// since that measurement.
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

    /// Records a container's measured usage. If the container appeared after the first call of `update`, all its usage except its
    /// volumes counts as growth.
    pub fn record_usage(&mut self, space: &DiskSpace, key: K, usage: DiskUsage) {
        let fresh = if self.free.is_some() { DiskUsage { own: Size::default(), ..usage } } else { usage };
        let baseline = match self.measurements.get(&key) {
            None => fresh,
            Some(known) if space.is_nearly_full() => known.baseline,
            Some(_) => usage,
        };
        self.measurements.insert(key, Measurement { usage, baseline, consumed_at: self.consumed });
    }

    /// Returns the containers that must be stopped. The caller must first measure all containers that `due_for_measurement`
    /// returns.
    pub fn find_violations(&mut self, space: &DiskSpace, holders: &[Consumer<K>]) -> Vec<(K, Violation)> {
        let over = holders.iter().filter_map(|holder| {
            let (limit, has) = (holder.limit?, self.measurements.get(&holder.key)?.usage.own.bytes);
            (has > limit).then(|| (holder.key.clone(), Violation::OverLimit(has)))
        });
        let mut out: Vec<_> = over.collect();
        if out.is_empty() && self.is_being_filled(space) {
            out.extend(self.largest_grower(space));
            self.consumed_at_last_search = self.consumed;
            self.measurements.values_mut().for_each(|known| known.baseline = known.usage);
        }
        out
    }

    /// Returns the container that has grown most in the scarce resource (bytes or inodes), if its growth is significant.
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

    /// Returns a tracker that has measured all containers, on a disk with `free` MiB of free space.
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
        // The disk stays full because the files remain. The other containers keep running as long as they write little.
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
        assert!(shares.due_for_measurement(&space(0), &all).is_empty(), "containers are not measured repeatedly");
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
