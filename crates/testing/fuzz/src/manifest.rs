//! Properties of image manifests, indexes and configurations: a parsed document survives serialising and reparsing.

use image::format::manifest::{self, Configuration, Document, MAX_LAYERS};
use serde::{Serialize, de::DeserializeOwned};
use std::fmt::Debug;

const DOCUMENT_DESCRIPTION: &str = "the document";

/// Checks the input both as a manifest or index and as an image configuration.
pub fn check(bytes: &[u8]) {
    match Document::parse(bytes, DOCUMENT_DESCRIPTION) {
        Ok(document) => check_document(document),
        Err(error) => crate::check_message(&error),
    }
    match manifest::parse::<Configuration>(bytes, DOCUMENT_DESCRIPTION) {
        Ok(configuration) => check_configuration(bytes, &configuration),
        Err(error) => crate::check_message(&error),
    }
}

fn check_document(document: Document) {
    check_round_trip(&document);
    for descriptor in document.descriptors() {
        let hex = descriptor.digest.hex();
        assert!(hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()), "{hex:?} is no file name");
    }
    match manifest::choose(&document.manifests, DOCUMENT_DESCRIPTION) {
        Ok(chosen) => assert!(document.manifests.contains(chosen)),
        Err(error) => crate::check_message(&error),
    }
    match document.manifest(DOCUMENT_DESCRIPTION) {
        Ok(image) => {
            assert!((1..=MAX_LAYERS).contains(&image.layers.len()));
            match Document::write(image.config.clone(), image.layers.clone())
                .map(|bytes| Document::parse(&bytes, DOCUMENT_DESCRIPTION))
            {
                Ok(Ok(again)) => assert_eq!(again.manifest(DOCUMENT_DESCRIPTION).ok(), Some(image)),
                other => panic!("a manifest of the same parts is refused: {other:?}"),
            }
        }
        Err(error) => crate::check_message(&error),
    }
}

fn check_configuration(bytes: &[u8], configuration: &Configuration) {
    check_round_trip(configuration);
    let layers = configuration.rootfs.diff_ids.len();
    assert!(Configuration::parse(bytes, layers).is_ok_and(|again| again == *configuration));
    assert!(Configuration::parse(bytes, layers + 1).is_err(), "a configuration fits two numbers of layers");
    if let Err(error) = configuration.check_platform(DOCUMENT_DESCRIPTION) {
        crate::check_message(&error);
    }
    let summary = configuration.summary();
    check_round_trip(&summary);
}

fn check_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    match manifest::write(value).map(|bytes| manifest::parse::<T>(&bytes, DOCUMENT_DESCRIPTION)) {
        Ok(Ok(again)) => assert_eq!(&again, value),
        other => panic!("the serialised document is rejected: {other:?}"),
    }
}
