//! The fuzz target for Compose's `.env` files and interpolation. Its properties are in [`fuzz::env_file`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::env_file::check(bytes));
