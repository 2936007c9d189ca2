//! The fuzz target for the requests of the Docker Engine API. Its properties are in [`fuzz::docker_api`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::docker_api::check(bytes));
