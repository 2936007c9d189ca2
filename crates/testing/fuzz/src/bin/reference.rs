//! The fuzz target for image names and registry paths. Its properties are in [`fuzz::reference`].
#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::seeds::write(fuzz::seeds::references), |bytes: &[u8]| fuzz::reference::check(bytes));
