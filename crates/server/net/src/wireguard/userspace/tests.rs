//! Tests that segmenting and coalescing preserve packets of any size.

use super::{
    coalesce::{Merger, Sink},
    gso::{GsoHeader, HEADER, PUSH},
};
use crate::checksum::{fold, is_valid_tcp, sum, write_ipv4_checksum};
use proptest::prelude::*;
use std::io::IoSlice;

const ACKNOWLEDGED: u8 = 0x10;

/// A sink that records the packets that the kernel would receive.
#[derive(Default)]
struct RecordingSink(Vec<(GsoHeader, Vec<u8>)>);

impl Sink for RecordingSink {
    fn write(&mut self, header: GsoHeader, parts: &[IoSlice<'_>]) {
        let packet = parts.iter().flat_map(|part| part.iter().copied()).collect();
        // Encode and decode the header, as happens on its way to the kernel.
        self.0.push((GsoHeader::read(header.write()), packet));
    }
}

/// Builds a large TCP packet as the kernel passes it, without a complete checksum. Returns the size of its headers, and the
/// packet.
fn large_packet(is_v6: bool, options: usize, content: &[u8]) -> (usize, Vec<u8>) {
    let start = if is_v6 { 40 } else { 20 };
    let mut packet = vec![0; start + 20 + options * 4];
    let length = packet.len() + content.len();
    if is_v6 {
        packet[0] = 0x60;
        packet[4..6].copy_from_slice(&((length - 40) as u16).to_be_bytes());
        packet[6] = 6;
        packet[8..40].copy_from_slice(&[0xfd; 32]);
    } else {
        packet[0] = 0x45;
        packet[2..4].copy_from_slice(&(length as u16).to_be_bytes());
        packet[6..10].copy_from_slice(&[0x40, 0, 64, 6]);
        packet[12..20].copy_from_slice(&[10, 0, 0, 1, 10, 0, 0, 2]);
        write_ipv4_checksum(&mut packet[..20]);
    }
    // Use a sequence number that wraps around soon.
    packet[start + 4..start + 8].copy_from_slice(&0xffff_fff0_u32.to_be_bytes());
    packet[start + 12] = (5 + options as u8) << 4;
    packet[start + 13] = ACKNOWLEDGED | PUSH;
    let headers = packet.len();
    packet.extend(content);
    (headers, packet)
}

fn segment_all(header: GsoHeader, packet: &[u8]) -> Vec<Vec<u8>> {
    let mut parts = Vec::new();
    header.segment(&mut packet.to_vec(), |part| parts.push(part.to_vec()));
    parts
}

fn merge_all(packets: &[Vec<u8>]) -> Vec<(GsoHeader, Vec<u8>)> {
    let (mut merger, mut written) = (Merger::new(), RecordingSink::default());
    for packet in packets {
        merger.spare_buffer()[..packet.len()].copy_from_slice(packet);
        merger.push(packet.len(), &mut written);
    }
    merger.flush(&mut written);
    written.0
}

proptest! {
    #[test]
    fn segmenting_and_merging_round_trips(is_v6: bool, options in 0..=10_usize, each in 500..1400_usize, length in 1..60_000_usize) {
        let content: Vec<u8> = (0..length).map(|at| (at * 7 + at / 251) as u8).collect();
        let (headers, packet) = large_packet(is_v6, options, &content);
        let start = if is_v6 { 40 } else { 20 };
        let parts = segment_all(GsoHeader::for_tcp(start, headers, each, is_v6), &packet);
        prop_assert_eq!(parts.len(), length.div_ceil(each));
        prop_assert!(parts.iter().all(|part| is_valid_tcp(part, start) && (is_v6 || fold(sum(&part[..20])) == 0xffff)));
        prop_assert!(parts.iter().flat_map(|part| &part[headers..]).eq(&content));
        let pushed = parts.iter().filter(|part| part[start + 13] & PUSH != 0).count();
        prop_assert_eq!(pushed, 1);

        let again = merge_all(&parts);
        // At most 64 packets are coalesced into one.
        prop_assert_eq!(again.len(), parts.len().div_ceil(64));
        let parts_again: Vec<_> = again.iter().flat_map(|(header, packet)| segment_all(*header, packet)).collect();
        prop_assert!(parts_again.iter().map(|part| &part[start..]).eq(parts.iter().map(|part| &part[start..])));
    }

    #[test]
    fn arbitrary_input_does_not_panic(header: [u8; HEADER], packet in prop::collection::vec(any::<u8>(), 0..300)) {
        segment_all(GsoHeader::read(header), &packet);
        if !packet.is_empty() {
            let written = merge_all(&[packet.clone(), packet.clone()]);
            prop_assert_eq!(written, vec![(GsoHeader::default(), packet.clone()), (GsoHeader::default(), packet)]);
        }
    }
}

#[test]
fn unrelated_damaged_or_reordered_packets_are_not_merged() {
    let content = [7; 3000];
    let (headers, packet) = large_packet(false, 3, &content);
    let parts = segment_all(GsoHeader::for_tcp(20, headers, 1000, false), &packet);
    assert_eq!(merge_all(&parts).len(), 1);
    let change = |at: usize, value: u8| {
        let mut parts = parts.clone();
        parts[1][at] = value;
        merge_all(&parts)
    };
    // A corrupted packet is passed on unchanged, so that the receiver can detect the corruption.
    let damaged = change(headers + 5, 8);
    assert_eq!(damaged.len(), 3);
    assert!(!is_valid_tcp(&damaged[1].1, 20));
    // Packets with a different port or acknowledgement number are not coalesced.
    assert_eq!((change(21, 1).len(), change(30, 1).len()), (3, 3));
    let swapped = merge_all(&[parts[1].clone(), parts[0].clone(), parts[2].clone()]);
    assert_eq!(swapped.len(), 3);
}

#[test]
fn a_partial_checksum_is_completed() {
    let (headers, mut packet) = large_packet(false, 0, &[1, 2, 3]);
    let begun = fold(crate::checksum::pseudo_header(&packet, 6, packet.len() - 20));
    packet[36..38].copy_from_slice(&begun.to_ne_bytes());
    let mut header = GsoHeader::for_tcp(20, headers, 0, false).write();
    header[1] = 0;
    let whole = segment_all(GsoHeader::read(header), &packet);
    assert!(whole.len() == 1 && is_valid_tcp(&whole[0], 20));
}
