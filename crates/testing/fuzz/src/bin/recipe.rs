//! The fuzz target for Flockport recipes. Its properties are in [`fuzz::recipe`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::recipe::check(bytes));
