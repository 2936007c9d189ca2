//! Kubernetes' protobuf bodies. The input is read as a whole body, and as the message of the resource that its first byte selects.
//!
//! Properties: a decoded body is an object and has only fields of its schema. Normalising it a second time changes nothing.

use kubeobject::{Resource, protobuf, schema};

pub fn check(bytes: &[u8]) {
    check_body(bytes);
    let Some((index, message)) = bytes.split_first() else { return };
    let Some(resource) = Resource::all().nth(usize::from(*index)) else { return };
    let names = [field(1, resource.api_version.as_bytes()), field(2, resource.kind.as_str().as_bytes())].concat();
    check_body(&[b"k8s\0".to_vec(), field(1, &names), field(2, message)].concat());
}

fn check_body(bytes: &[u8]) {
    let mut object = match protobuf::decode(bytes) {
        Ok(object) => object,
        Err(failure) => return crate::check_message(&failure),
    };
    assert!(object.is_object());
    let text = |key: &str| object[key].as_str().unwrap_or_default();
    let Some(resource) = Resource::find(text("apiVersion"), text("kind")) else { return };
    let Ok(unknown) = schema::normalise(resource, &mut object) else { return };
    assert!(unknown.is_empty(), "{unknown:?}");
    let mut again = object.clone();
    assert_eq!(schema::normalise(resource, &mut again), Ok(Vec::new()));
    assert_eq!(again, object);
}

/// Encodes a length-delimited field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![(number << 3) | 2];
    let mut length = content.len();
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    bytes.extend_from_slice(content);
    bytes
}
