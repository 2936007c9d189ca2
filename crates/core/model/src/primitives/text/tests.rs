//! Tests of the text reader.

use super::*;
use proptest::prelude::*;

fn little_endian(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn big_endian(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn error_message(bytes: &[u8]) -> String {
    decode(bytes, "f").and_then(|text| entries(&text, "f").map(drop)).unwrap_err().message
}

proptest! {
    #[test]
    fn every_encoding_and_line_end_gives_the_clean_text(
        lines in prop::collection::vec("[A-Z#][A-Z ]=[ -~äß中🦀]{0,12}", 1..6),
        end in prop::sample::select(vec!["\n", "\r\n", "\r", "\r\r\n"]),
        mark in prop::sample::select(vec!["", "\u{feff}"]),
        is_marked_on_each_line in any::<bool>(),
    ) {
        let clean: String = lines.iter().map(|line| format!("{line}\n")).collect();
        let mark_of = |index| if index == 0 || is_marked_on_each_line { mark } else { "" };
        let saved: String = lines.iter().enumerate().map(|(index, line)| format!("{}{line}{end}", mark_of(index))).collect();
        for bytes in [saved.clone().into_bytes(), little_endian(&saved), big_endian(&saved)] {
            prop_assert_eq!(decode(&bytes, "f").unwrap(), clean.clone());
        }
    }

    #[test]
    fn any_bytes_give_text_without_nul_or_a_refusal_with_a_line(bytes in prop::collection::vec(
        prop_oneof![any::<u8>(), prop::sample::select(vec![0, 0xff, 0xfe, b'\r', b'\n', b'a'])], 0..24,
    )) {
        match decode(&bytes, "f") {
            Ok(text) => prop_assert!(!text.contains('\0') && !text.starts_with(BOM)),
            Err(error) => prop_assert!(error.message.starts_with("f, line ")),
        }
    }
}

#[test]
fn a_refusal_names_the_line_and_the_cause_but_not_the_content() {
    let marked = |text: &str| little_endian(&format!("{BOM}{text}"));
    for (bytes, line, cause) in [
        ([b"a\r\nb\r\n".to_vec(), little_endian("hunter2\r\n")].concat(), 3, "mixes UTF-8 and UTF-16"),
        ([b"a\n".to_vec(), marked("hunter2\r\n")].concat(), 2, "mixes UTF-8 and UTF-16"),
        ([marked("a\r\n"), b"hunter2\n".to_vec()].concat(), 2, "mixes UTF-8 and UTF-16"),
        ([marked("a\r\n"), b"hunter2!".to_vec()].concat(), 2, "mixes UTF-8 and UTF-16"),
        ([marked("a\r\n"), b"hunter2\n".to_vec(), marked("b\r\n")].concat(), 2, "mixes UTF-8 and UTF-16"),
        ([marked("a\nhunter2"), vec![b'x']].concat(), 2, "middle of a UTF-16 character"),
        ([marked("hunter2"), vec![0, 0xd8, b'a', 0]].concat(), 1, "not valid UTF-16"),
        (b"a\rb\rhunter2\xe4\r".to_vec(), 3, "not valid UTF-8"),
        (b"hunter2\0\0\0".to_vec(), 1, "NUL byte"),
        (b"\xff\xfe\0\0a\0\0\0".to_vec(), 1, "UTF-32"),
        (b"a\nb\n# c\rhunter2\n".to_vec(), 3, "carriage return"),
        ("a\nb\u{feff}hunter2\n".into(), 2, "byte order mark"),
    ] {
        let message = error_message(&bytes);
        assert!(message.starts_with(&format!("f, line {line}: ")) && message.contains(cause), "{bytes:?}: {message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
}

#[test]
fn a_carriage_return_in_a_text_with_line_feeds_is_content() {
    let script = "FROM a\nRUN sed -i 's/\r$//' b\n";
    assert_eq!(normalise(script), script);
    assert_eq!(normalise("a\rb\rc\n"), "a\nb\nc\n");
    assert_eq!(normalise("a\r\nb\r\nc\r"), "a\nb\nc\n");
}

#[test]
fn reading_stops_at_the_size_limit() {
    let endless = read(std::io::repeat(b'a'), "f").unwrap_err();
    assert_eq!((endless.kind, endless.message.as_str()), (Kind::Usage, "f is too large: Roost reads at most 2 MiB"));
    assert_eq!(read(std::io::repeat(b'a').take(SIZE_MAX), "f").unwrap().len() as u64, SIZE_MAX);
}

#[test]
fn json_is_read_in_every_encoding_and_its_errors_quote_no_value() {
    let saved = "\u{feff}[1,\r\n 2]\r\n";
    for bytes in [saved.into(), little_endian(saved), big_endian(saved), little_endian("[1,2]")] {
        assert_eq!(json::<Vec<u8>>(&bytes, "f").unwrap(), [1, 2]);
    }
    let wrong = json::<Vec<u8>>(br#"["hunter2, expected x"]"#, "f").unwrap_err().message;
    assert_eq!(wrong, "f does not fit: invalid type: string, expected u8 at line 1 column 22");
    let wrong = json::<Vec<String>>(b"[123456]", "f").unwrap_err().message;
    assert_eq!(wrong, "f does not fit: invalid type: integer, expected a string at line 1 column 7");
}
