//! The fuzz target for image manifests, indexes and configurations. Its properties are in [`fuzz::manifest`].
#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::seeds::write(fuzz::seeds::manifests), |bytes: &[u8]| fuzz::manifest::check(bytes));
