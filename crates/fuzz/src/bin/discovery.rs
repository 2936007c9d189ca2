//! Filters and names of service discovery: what holds is in [`fuzz::discovery`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::discovery::check(bytes));
