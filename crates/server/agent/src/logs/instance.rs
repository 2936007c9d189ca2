//! Describes the log directory of one instance of a job, whether the instance exists or has been removed.

use model::primitives::{
    name::{InstanceId, Name},
    quantity::Timestamp,
};
use std::{fs, path::PathBuf};

/// The logs of one instance of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceLogs {
    pub id: InstanceId,
    /// The instance's display name, such as `web/3`.
    pub name: String,
    /// The job whose run the instance belongs to, if it belongs to one.
    pub run_of: Option<Name>,
    /// The pod's first container. It is unknown for a pod that an older agent started.
    pub main_container: Option<Name>,
    pub directory: PathBuf,
    /// When the instance was removed, or `None` while it exists.
    pub removed: Option<Timestamp>,
}

impl InstanceLogs {
    /// Returns the name of the instance's own job.
    fn job(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    /// Returns the job whose share of the disk the logs count towards. Runs count towards the job that they are runs of.
    pub fn owner(&self) -> &str {
        self.run_of.as_ref().map_or_else(|| self.job(), Name::as_str)
    }

    /// Returns the one of `jobs` that the instance belongs to, directly or through a run.
    pub fn job_among<'a>(&self, jobs: &'a [Name]) -> Option<&'a Name> {
        jobs.iter().find(|job| job.as_str() == self.job() || Some(*job) == self.run_of.as_ref())
    }

    /// Returns the container whose log is read, if it has a log: the requested one, or else the pod's first. It blocks.
    pub fn container(&self, requested: Option<&Name>) -> Option<Name> {
        let files = fs::read_dir(&self.directory).ok()?.flatten();
        let names = files.filter_map(|file| Name::parse("container", file.file_name().to_str()?.split_once(".log")?.0).ok());
        let wanted = requested.or(self.main_container.as_ref());
        names.filter(|name| wanted.is_none_or(|wanted| wanted == name)).min()
    }
}
