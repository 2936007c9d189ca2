//! Docker's flags for block I/O weights and rate limits.

use api::{
    Bytes, Error, Result,
    spec::{DeviceIoLimits, DiskIoLimits},
};
use clap::Args;
use std::str::FromStr;

/// The flags for a container's block I/O weights and rate limits.
#[derive(Args, Clone, Default)]
pub struct DiskArgs {
    /// Relative block I/O weight under contention, from 10 to 1000
    #[arg(long, value_name = "WEIGHT")]
    pub blkio_weight: Option<u16>,
    /// Relative block I/O weight on one device, such as /dev/sda:200
    #[arg(long, value_name = "DISK:WEIGHT")]
    pub blkio_weight_device: Vec<DeviceValue<u16>>,
    /// Limit the bytes read from a device per second, such as /dev/sda:10M
    #[arg(long, value_name = "DISK:SIZE")]
    pub device_read_bps: Vec<DeviceValue<Bytes>>,
    /// Limit the bytes written to a device per second, such as /dev/sda:10M
    #[arg(long, value_name = "DISK:SIZE")]
    pub device_write_bps: Vec<DeviceValue<Bytes>>,
    /// Limit the read operations on a device per second, such as /dev/sda:1000
    #[arg(long, value_name = "DISK:COUNT")]
    pub device_read_iops: Vec<DeviceValue<u64>>,
    /// Limit the write operations on a device per second, such as /dev/sda:1000
    #[arg(long, value_name = "DISK:COUNT")]
    pub device_write_iops: Vec<DeviceValue<u64>>,
}

/// A value for one block device, in Docker's syntax: `/dev/sda:10M`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceValue<T>(String, T);

impl<T: FromStr> FromStr for DeviceValue<T> {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let parts = text.rsplit_once(':').filter(|(disk, _)| disk.starts_with('/'));
        let value = parts.and_then(|(disk, value)| Some(Self(disk.to_owned(), value.parse().ok()?)));
        value.ok_or_else(|| Error::usage(format!("{text:?} is not of the form device:value: write it as in /dev/sda:100")))
    }
}

impl DiskArgs {
    /// Converts the flags to the API type. As in Docker, 0 means no limit.
    pub fn disks(&self) -> DiskIoLimits {
        let mut disks = DiskIoLimits { weight: self.blkio_weight.filter(|weight| *weight != 0), ..DiskIoLimits::default() };
        let mut note = |disk: &str, set: &dyn Fn(&mut DeviceIoLimits)| set(disks.each.entry(disk.to_owned()).or_default());
        for DeviceValue(disk, weight) in &self.blkio_weight_device {
            note(disk, &|share| share.weight = Some(*weight).filter(|weight| *weight != 0));
        }
        for DeviceValue(disk, Bytes(rate)) in &self.device_read_bps {
            note(disk, &|share| share.read_bytes = non_zero(*rate));
        }
        for DeviceValue(disk, Bytes(rate)) in &self.device_write_bps {
            note(disk, &|share| share.write_bytes = non_zero(*rate));
        }
        for DeviceValue(disk, rate) in &self.device_read_iops {
            note(disk, &|share| share.reads = non_zero(*rate));
        }
        for DeviceValue(disk, rate) in &self.device_write_iops {
            note(disk, &|share| share.writes = non_zero(*rate));
        }
        disks
    }
}

fn non_zero(rate: u64) -> Option<u64> {
    Some(rate).filter(|rate| *rate != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_of_one_disk_are_merged() {
        let args = DiskArgs {
            blkio_weight: Some(0),
            device_read_bps: vec!["/dev/sda:1mb".parse().unwrap()],
            device_write_iops: vec!["/dev/sda:7".parse().unwrap(), "/dev/sdb:0".parse().unwrap()],
            ..DiskArgs::default()
        };
        let disks = args.disks();
        assert_eq!(disks.weight, None);
        assert_eq!(
            disks.each["/dev/sda"],
            DeviceIoLimits { read_bytes: Some(1 << 20), writes: Some(7), ..DeviceIoLimits::default() }
        );
        assert_eq!(disks.each["/dev/sdb"], DeviceIoLimits::default());
        for bad in ["", "/dev/sda", "sda:1", "/dev/sda:x"] {
            assert!(bad.parse::<DeviceValue<Bytes>>().is_err(), "{bad}");
        }
    }
}
