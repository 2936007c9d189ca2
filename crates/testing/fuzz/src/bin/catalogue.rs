//! The fuzz target for catalogue files. Its properties are in [`fuzz::catalogue`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::catalogue::check(bytes));
