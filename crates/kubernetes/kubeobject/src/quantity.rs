//! Quantities such as `250m`, `1.5Gi` and `1e3`.

use serde_json::Value;

/// The suffixes for powers of 1000, from a billionth upwards.
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
/// The suffixes for powers of 1024.
const BINARY: [&str; 7] = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
const NANOS_PER_UNIT: u128 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq)]
enum Notation {
    Decimal,
    Binary,
    Exponent,
}

struct Quantity {
    is_negative: bool,
    /// The magnitude in billionths, rounded up.
    nanos: u128,
    notation: Notation,
}

/// Returns a quantity in thousandths, rounded away from zero, or `None` if the value is not a quantity.
pub fn millis(value: &Value) -> Option<i128> {
    let quantity = read(value)?;
    let magnitude = i128::try_from(quantity.nanos.div_ceil(1_000_000)).ok()?;
    Some(if quantity.is_negative { -magnitude } else { magnitude })
}

/// Returns the form that Kubernetes stores: an integer with the largest possible suffix of the same notation.
pub fn canonical(value: &Value) -> Option<String> {
    let Quantity { is_negative, nanos, notation } = read(value)?;
    if nanos == 0 {
        return Some("0".to_owned());
    }
    let is_binary = notation == Notation::Binary && nanos >= 1024 * NANOS_PER_UNIT && nanos.is_multiple_of(NANOS_PER_UNIT);
    let (mut number, base, suffixes) =
        if is_binary { (nanos / NANOS_PER_UNIT, 1024, &BINARY[..]) } else { (nanos, 1000, &DECIMAL[..]) };
    let mut power = 0;
    while number.is_multiple_of(base) && power + 1 < suffixes.len() {
        number /= base;
        power += 1;
    }
    let (sign, suffix) = (if is_negative { "-" } else { "" }, suffixes[power]);
    if notation == Notation::Exponent && !suffix.is_empty() {
        return Some(format!("{sign}{number}e{}", decimal_exponent(power)));
    }
    Some(format!("{sign}{number}{suffix}"))
}

/// Returns the power of ten that an entry of `DECIMAL` stands for.
fn decimal_exponent(index: usize) -> i32 {
    index as i32 * 3 - 9
}

fn read(value: &Value) -> Option<Quantity> {
    match value {
        Value::String(text) => parse(text.trim()),
        Value::Number(number) => parse(&number.to_string()),
        _ => None,
    }
}

fn parse(text: &str) -> Option<Quantity> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (number, suffix) = unsigned.split_at(unsigned.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(unsigned.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let (notation, factor, exponent) = if let Some(index) = DECIMAL.iter().position(|known| *known == suffix) {
        (Notation::Decimal, 1, decimal_exponent(index))
    } else if let Some(index) = BINARY.iter().position(|known| *known == suffix) {
        (Notation::Binary, 1_u128 << (10 * index), 0)
    } else {
        (Notation::Exponent, 1, suffix.strip_prefix(['e', 'E'])?.parse::<i32>().ok()?)
    };
    let digits = format!("{whole}{fraction}").parse::<u128>().ok()?.checked_mul(factor)?;
    let shift = exponent.checked_add(9 - i32::try_from(fraction.len()).ok()?)?;
    let scale = 10_u128.checked_pow(shift.unsigned_abs());
    let nanos = if shift < 0 { digits.div_ceil(scale.unwrap_or(u128::MAX)) } else { digits.checked_mul(scale?)? };
    Some(Quantity { is_negative: text.starts_with('-'), nanos, notation })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_canonical_form_keeps_the_notation() {
        let cases = "0.5=500m 1000m=1 2000=2k 1024=1024 1.5Gi=1536Mi 1024Mi=1Gi 0.1Ki=102400m 0Gi=0 1E=1E 1E4=10e3 -.1n=-1n";
        for (text, expected) in cases.split(' ').map(|case| case.split_once('=').unwrap()) {
            assert_eq!(canonical(&json!(text)).as_deref(), Some(expected));
        }
    }

    #[test]
    fn thousandths_are_rounded_up() {
        assert_eq!(millis(&json!(0.25)), Some(250));
        assert_eq!(millis(&json!("1u")), Some(1));
        assert_eq!(millis(&json!("-1Ki")), Some(-1_024_000));
    }

    #[test]
    fn malformed_and_huge_values_are_refused() {
        for text in ["", "1K", "1GB", "1.2.3", "--1", "1e", "1e99", "1e2147483647"] {
            assert_eq!(millis(&json!(text)), None, "{text}");
        }
    }
}
