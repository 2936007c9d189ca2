//! The fuzz target for Compose files. Its properties are in [`fuzz::compose`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::compose::check(bytes));
