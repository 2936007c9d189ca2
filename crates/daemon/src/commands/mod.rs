//! The commands that act on this machine directly: `up`, `join`, `down`, `leave`, `restore`, `cluster recover`, `doctor` and
//! `sandbox`.

pub mod doctor;
pub mod down;
pub mod join;
mod promotion;
pub mod recover;
pub mod restore;
pub mod sandboxes;
pub mod up;
