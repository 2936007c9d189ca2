//! The commands that act on this machine directly: `up`, `join`, `down`, `leave`, `restore`, `doctor` and `sandbox`.

pub mod doctor;
pub mod down;
pub mod join;
pub mod restore;
pub mod sandboxes;
pub mod up;
