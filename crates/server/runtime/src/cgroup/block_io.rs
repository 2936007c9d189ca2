//! Block I/O weights and limits of a container. The kernel identifies disks by device number, and cgroups v1 and v2 use different
//! files (cgroup-v1/blkio-controller.rst, cgroup-v2.rst).

use crate::{
    Error, Result,
    cgroup::{CgroupLayout, nested},
};
use model::spec::{DeviceIoLimits, DiskIoLimits};
use std::{
    fs,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

/// One I/O setting, with its value for each cgroup file that may implement it. Which file takes effect depends on the disk's I/O
/// scheduler.
#[derive(Debug, PartialEq, Eq)]
struct IoSetting {
    /// The setting's name, for the error that is reported if none of its cgroup files exists.
    description: &'static str,
    files: Vec<(&'static str, String)>,
}

/// Applies I/O weights and limits to a new cgroup.
pub fn apply(layout: &CgroupLayout, path: &str, disks: &DiskIoLimits) -> Result<()> {
    let all = located_settings(layout, path, disks)?;
    // Only a system container has the cgroup `inner`.
    let mut wanted = all.iter().filter(|(directory, _)| directory.ends_with(path) || directory.exists());
    wanted.try_for_each(|(directory, setting)| write_setting(directory, setting))
}

/// Replaces the I/O weights and limits `before` of a cgroup.
pub fn update(layout: &CgroupLayout, path: &str, before: &DiskIoLimits, disks: &DiskIoLimits) -> Result<()> {
    if before == disks {
        return Ok(());
    }
    // A disk that is gone has no settings left to reset.
    for (directory, setting) in located_settings(layout, path, before).unwrap_or_default() {
        for (file, value) in setting.files {
            let _ = fs::write(directory.join(file), default_value(file, &value));
        }
    }
    apply(layout, path, disks)
}

/// Returns every file and value that may implement the I/O settings of a system container.
pub fn system_writes(layout: &CgroupLayout, path: &str, disks: &DiskIoLimits) -> Result<Vec<(PathBuf, String)>> {
    let writes = |(directory, setting): (PathBuf, IoSetting)| {
        setting.files.into_iter().map(move |(file, value)| (directory.join(file), value))
    };
    Ok(located_settings(layout, path, disks)?.into_iter().flat_map(writes).collect())
}

/// Returns the settings, each with the directory of its cgroup. On v1 a limit does not apply to child cgroups, so it is repeated
/// for `inner`.
fn located_settings(layout: &CgroupLayout, path: &str, disks: &DiskIoLimits) -> Result<Vec<(PathBuf, IoSetting)>> {
    if *disks == DiskIoLimits::default() {
        return Ok(Vec::new());
    }
    let missing = || Error::text("this server's kernel has no blkio cgroup controller, which disk limits need");
    let directory = layout.hierarchy("blkio").ok_or_else(missing)?.join(path);
    let each = disks.each.iter().map(|(disk, share)| Ok((device_number(disk)?, share))).collect::<Result<Vec<_>>>()?;
    let repeated = settings(layout, None, &each).into_iter().filter(|setting| !layout.is_v2() && setting.description == LIMIT);
    let own = settings(layout, disks.weight, &each).into_iter().map(|setting| (directory.clone(), setting));
    Ok(own.chain(repeated.map(|setting| (directory.join(nested::INNER), setting))).collect())
}

/// Returns the text that undoes writing `value` to a cgroup file.
fn default_value(file: &str, value: &str) -> String {
    match value.split_once(' ') {
        None => "100".to_owned(),
        Some((disk, _)) if file == "io.max" => format!("{disk} rbps=max wbps=max riops=max wiops=max"),
        Some((disk, _)) if file.contains("weight") => format!("{disk} default"),
        Some((disk, _)) => format!("{disk} 0"),
    }
}

/// Writes a setting to every existing cgroup file that may implement it. One successful write is enough, because each file
/// accepts only the disks that use its I/O scheduler.
fn write_setting(directory: &Path, setting: &IoSetting) -> Result<()> {
    let mut outcome = Err(Error::text(format!("this server's kernel does not support {}: leave it out", setting.description)));
    for (file, value) in setting.files.iter().filter(|(file, _)| directory.join(file).exists()) {
        match fs::write(directory.join(file), value) {
            Ok(()) => outcome = Ok(()),
            Err(error) if outcome.is_err() => {
                outcome = Err(Error::text(format!("the kernel rejects {value:?} in {file}: {error}")));
            }
            Err(_) => {}
        }
    }
    outcome
}

/// Returns the cgroup settings for the default I/O `weight` and the per-disk limits in `each`, which names disks as
/// `major:minor`.
fn settings(layout: &CgroupLayout, weight: Option<u16>, each: &[(String, &DeviceIoLimits)]) -> Vec<IoSetting> {
    const WEIGHT: &str = "a weight on its disks";
    let v1 = matches!(layout, CgroupLayout::V1 { .. });
    let weights = |disk: &str, weight: u16| {
        let (general, of_disk) = (disk.is_empty(), |weight: u32| format!("{disk}{weight}"));
        let (own, finer) = (of_disk(weight.into()), of_disk(v2_weight(weight)));
        let files = match (v1, general) {
            (true, true) => vec![("blkio.weight", own.clone()), ("blkio.bfq.weight", own)],
            (true, false) => vec![("blkio.weight_device", own.clone()), ("blkio.bfq.weight_device", own)],
            (false, _) => vec![("io.weight", finer), ("io.bfq.weight", own)],
        };
        IoSetting { description: WEIGHT, files }
    };
    let mut all: Vec<IoSetting> = weight.into_iter().map(|weight| weights("", weight)).collect();
    for (disk, share) in each {
        all.extend(share.weight.map(|weight| weights(&format!("{disk} "), weight)));
        all.extend(if v1 { v1_limits(disk, share) } else { v2_limits(disk, share).into_iter().collect() });
    }
    all
}

/// The name of a throttling setting in error messages.
const LIMIT: &str = "a limit of its disks";

fn v1_limits(disk: &str, share: &DeviceIoLimits) -> Vec<IoSetting> {
    let all = [
        ("blkio.throttle.read_bps_device", share.read_bytes),
        ("blkio.throttle.write_bps_device", share.write_bytes),
        ("blkio.throttle.read_iops_device", share.reads),
        ("blkio.throttle.write_iops_device", share.writes),
    ];
    let order = |(file, rate): (&'static str, Option<u64>)| {
        Some(IoSetting { description: LIMIT, files: vec![(file, format!("{disk} {}", rate?))] })
    };
    all.into_iter().filter_map(order).collect()
}

/// Returns the `io.max` setting for a disk. On v2 all limits of a disk are on one line.
fn v2_limits(disk: &str, share: &DeviceIoLimits) -> Option<IoSetting> {
    let all = [("rbps", share.read_bytes), ("wbps", share.write_bytes), ("riops", share.reads), ("wiops", share.writes)];
    let line: String = all.iter().filter_map(|(key, rate)| Some(format!(" {key}={}", (*rate)?))).collect();
    (!line.is_empty()).then(|| IoSetting { description: LIMIT, files: vec![("io.max", format!("{disk}{line}"))] })
}

/// Converts a v1 weight (10 to 1000) to a v2 weight (1 to 10000), with the same linear formula as runc's
/// `ConvertBlkIOToIOWeightValue`.
fn v2_weight(weight: u16) -> u32 {
    1 + u32::from(weight).saturating_sub(10) * 9999 / 990
}

/// Returns the `major:minor` number of a disk.
fn device_number(path: &str) -> Result<String> {
    let found = fs::metadata(path).map_err(|_| Error::text(format!("there is no disk {path} on this server")))?;
    if !found.file_type().is_block_device() {
        return Err(Error::text(format!("{path} is not a disk: name one as in /dev/sda")));
    }
    let number = format!("{}:{}", libc::major(found.rdev()), libc::minor(found.rdev()));
    // Reject a partition here with a clear message. The kernel would only report "no such device".
    if Path::new("/sys/dev/block").join(&number).join("partition").exists() {
        return Err(Error::text(format!("{path} is a partition, and only whole disks can be limited: name the disk")));
    }
    Ok(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered_settings(layout: &CgroupLayout, text: &str) -> Vec<String> {
        let disks: DiskIoLimits = model::json::from_str(text).unwrap();
        let each: Vec<_> = disks.each.values().map(|disk| ("8:0".to_owned(), disk)).collect();
        let line = |order: IoSetting| order.files.into_iter().map(|(file, value)| format!("{file} {value}")).collect::<Vec<_>>();
        settings(layout, disks.weight, &each).into_iter().flat_map(line).collect()
    }

    #[test]
    fn io_settings_are_rendered_for_v1_and_v2() {
        let v1 = CgroupLayout::V1 { mounts: Vec::new(), unified: None, swap: true };
        let v2 = CgroupLayout::V2 { mount: "/sys/fs/cgroup".into() };
        let all = r#"{"weight": 10, "each": {"/dev/sda": {"weight": 1000, "read_bytes": 1, "write_bytes": 2, "reads": 3, "writes": 4}}}"#;
        insta::assert_snapshot!(rendered_settings(&v1, all).join("\n"), @"
        blkio.weight 10
        blkio.bfq.weight 10
        blkio.weight_device 8:0 1000
        blkio.bfq.weight_device 8:0 1000
        blkio.throttle.read_bps_device 8:0 1
        blkio.throttle.write_bps_device 8:0 2
        blkio.throttle.read_iops_device 8:0 3
        blkio.throttle.write_iops_device 8:0 4
        ");
        insta::assert_snapshot!(rendered_settings(&v2, all).join("\n"), @"
        io.weight 1
        io.bfq.weight 10
        io.weight 8:0 10000
        io.bfq.weight 8:0 1000
        io.max 8:0 rbps=1 wbps=2 riops=3 wiops=4
        ");
        assert_eq!(rendered_settings(&v2, r#"{"each": {"/dev/sda": {"reads": 3}}}"#), ["io.max 8:0 riops=3"]);
        assert_eq!([10, 500, 1000].map(v2_weight), [1, 4950, 10_000]);
    }

    #[test]
    fn invalid_disks_and_missing_kernel_support_are_reported() {
        for (path, words) in [("/dev/nonesuch", "there is no disk"), ("/dev/null", "is not a disk")] {
            assert!(device_number(path).unwrap_err().to_string().contains(words), "{path}");
        }
        let directory = tempfile::tempdir().unwrap();
        let order = |file| IoSetting { description: LIMIT, files: vec![("io.other", "1".to_owned()), (file, "1".to_owned())] };
        fs::write(directory.path().join("io.max"), "").unwrap();
        write_setting(directory.path(), &order("io.max")).unwrap();
        assert_eq!(fs::read_to_string(directory.path().join("io.max")).unwrap(), "1");
        fs::create_dir(directory.path().join("io.other")).unwrap();
        write_setting(directory.path(), &order("io.max")).unwrap();
        assert!(write_setting(directory.path(), &order("none")).unwrap_err().to_string().contains("the kernel rejects"));
        fs::remove_dir(directory.path().join("io.other")).unwrap();
        assert!(
            write_setting(directory.path(), &order("none"))
                .unwrap_err()
                .to_string()
                .contains("does not support a limit of its disks")
        );
    }
}
