//! The fuzz target for stack files. Its properties are in [`fuzz::stack_file`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::stack_file::check(bytes));
