//! Tar archives, read and written as bytes, and trees of files as archives and back: holes stay holes, files with several names
//! stay one, names are any bytes, and attributes come along.
//!
//! Trees are in use while they are read, and written by strangers. So a file is taken with the length it had, what has gone is
//! left out, and no path leads out of where something is unpacked ([`unpack::Ground`]).

pub mod pack;
mod read;
pub mod sparse;
mod time;
pub mod unpack;
pub mod write;
pub mod xattrs;

pub use read::{BLOCK, Entry, Kind, TarError, Walker, padding};
pub use time::Time;

#[cfg(test)]
mod tests;
