//! The fuzz target for Kubernetes' protobuf bodies. Its properties are in [`fuzz::kube_protobuf`].
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz::kube_protobuf::check(bytes));
