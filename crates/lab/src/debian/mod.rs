//! Builds and caches the images, base systems and programs that tests take from Debian packages.

pub mod app_images;
pub mod base_cache;
pub mod unpack;
