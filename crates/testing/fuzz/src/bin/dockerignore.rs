//! The fuzz target for `.dockerignore` files. Its properties are in [`fuzz::dockerignore`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::dockerignore::check(bytes));
