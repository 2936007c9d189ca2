//! The fuzz target for compressed layers. Its properties are in [`fuzz::layer`].
#![no_main]

libfuzzer_sys::fuzz_target!(init: fuzz::seeds::write(fuzz::seeds::layers), |bytes: &[u8]| fuzz::layer::check(bytes));
