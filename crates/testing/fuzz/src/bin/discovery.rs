//! The fuzz target for service discovery filters and names. Its properties are in [`fuzz::discovery`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::discovery::check(bytes));
