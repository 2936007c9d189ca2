//! Properties of the SPDY decoder: the result does not depend on how the bytes are divided into reads, headers are bounded, and
//! encoded data decodes to itself.

use kubestream::spdy::{self, Decoder, Event, MAX_CONTROL_BYTES};

/// Checks the properties. The input is what a client sends after the upgrade.
pub fn check(bytes: &[u8]) {
    let session = [spdy::open(1, &[["streamtype", "stdin"]]).to_vec(), bytes.to_vec()].concat();
    // Mutations rarely find the start of the zlib stream, so the input is also read after a valid one.
    for input in [bytes, session.as_slice()] {
        assert_eq!(decode(input, usize::MAX), decode(input, 3), "the size of reads changes the result");
    }
    let sample = &bytes[..bytes.len().min(1024)];
    assert_eq!(decode(&spdy::data(1, sample), 5), (single_bytes(1, sample), true), "data changes");
}

/// Returns the events, with one for each byte of data, and whether the input is valid.
fn decode(bytes: &[u8], read_size: usize) -> (Vec<Event>, bool) {
    let (mut decoder, mut events) = (Decoder::default(), Vec::new());
    for read in bytes.chunks(read_size) {
        decoder.push(read);
        while let Some(event) = decoder.next_event().transpose() {
            if let Ok(Event::Open(_, headers)) = &event {
                assert!(headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() <= MAX_CONTROL_BYTES);
            }
            match event {
                Ok(Event::Data(id, data)) => events.extend(single_bytes(id, &data)),
                Ok(other) => events.push(other),
                Err(_) => return (events, false),
            }
        }
    }
    (events, true)
}

fn single_bytes(id: u32, data: &[u8]) -> Vec<Event> {
    data.iter().map(|byte| Event::Data(id, vec![*byte].into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_properties_hold_for_a_session_with_any_byte_damaged() {
        let session = [spdy::open(3, &[["port", "80"]]), spdy::data(3, b"text"), spdy::ping(1), spdy::finish(3)].concat();
        check(&session);
        for index in 0..session.len() {
            let mut damaged = session.clone();
            damaged[index] ^= 0x81;
            check(&damaged);
        }
    }
}
