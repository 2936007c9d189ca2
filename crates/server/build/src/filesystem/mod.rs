//! File system access for builds: working directories, overlay mounts, a stage's root file system, and copies of file trees.

pub mod overlay;
pub mod root;
pub mod tree;
pub mod users;
pub mod work_dir;
