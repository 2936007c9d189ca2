//! The fuzz target for Dockerfiles. Its properties are in [`fuzz::dockerfile`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::dockerfile::check(bytes));
