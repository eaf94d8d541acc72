//! Parses and sums Kubernetes quantities, such as the capacities of nodes.

const BINARY: [&str; 6] = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
const NANOS: u128 = 1_000_000_000;

/// Sums quantities, rounded up to thousandths. `None` if one is malformed or negative, or the sum overflows.
pub fn sum(quantities: &[String]) -> Option<String> {
    let nanos = quantities.iter().try_fold(0_u128, |sum, text| sum.checked_add(parse_nanos(text)?))?;
    if !nanos.is_multiple_of(NANOS) {
        return Some(format!("{}m", nanos.div_ceil(NANOS / 1_000)));
    }
    let whole = nanos / NANOS;
    let is_binary = quantities.iter().any(|text| text.ends_with('i'));
    let power = (whole.trailing_zeros() as usize / 10).min(BINARY.len());
    Some(if is_binary && whole > 0 && power > 0 {
        format!("{}{}", whole >> (10 * power), BINARY[power - 1])
    } else {
        whole.to_string()
    })
}

/// A quantity in thousandths, rounded up. `None` if it is malformed, negative or too large.
pub fn millis(text: &str) -> Option<u64> {
    parse_nanos(text)?.div_ceil(NANOS / 1_000).try_into().ok()
}

fn parse_nanos(text: &str) -> Option<u128> {
    let (number, suffix) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let position = |suffixes: &[&str]| suffixes.iter().position(|known| *known == suffix);
    let unit = match (position(&BINARY), position(&DECIMAL)) {
        (Some(index), _) => NANOS << (10 * (index + 1)),
        (_, Some(index)) => 1_000_u128.pow(index as u32),
        _ => 10_u128.checked_pow(9_u32.checked_add_signed(suffix.strip_prefix(['e', 'E'])?.parse().ok()?)?)?,
    };
    let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    Some(format!("{whole}{fraction}").parse::<u128>().ok()?.checked_mul(unit)?.div_ceil(scale))
}

#[cfg(test)]
mod tests {
    #[test]
    fn decimal_fractions_of_manifests_are_parsed() {
        let millis = ["0.5", ".25", "1.5Ki", "1.", "0.0001", "1.2.3", ".", ""].map(super::millis);
        assert_eq!(millis, [Some(500), Some(250), Some(1_536_000), Some(1000), Some(1), None, None, None]);
    }

    #[test]
    fn sum_accepts_mixed_units_and_rejects_invalid_quantities() {
        let sum = |text: &str| super::sum(&text.split('+').map(String::from).collect::<Vec<_>>());
        let cases =
            [("4+1500m", "5500m"), ("1536Mi+524288Ki", "2Gi"), ("1k+24", "1024"), ("1e3+1Ki", "2024"), ("0Ki", "0")];
        for (text, expected) in cases {
            assert_eq!(sum(text).as_deref(), Some(expected), "{text}");
        }
        for text in ["1+", "-1", "1X", "1e99", "999999999999999Ei"] {
            assert_eq!(sum(text), None, "{text}");
        }
    }
}
