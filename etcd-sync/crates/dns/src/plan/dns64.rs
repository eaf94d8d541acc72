//! Recognizes the IPv6 addresses that a DNS64 resolver derives from IPv4 addresses (RFC 6147).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use super::Family;

/// The positions of the IPv4 address's bytes for each prefix length, from /32 to /96 (RFC 6052, 2.2).
const POSITIONS: [[usize; 4]; 6] =
    [[4, 5, 6, 7], [5, 6, 7, 9], [6, 7, 9, 10], [7, 9, 10, 11], [9, 10, 11, 12], [12, 13, 14, 15]];

/// Removes the IPv6 addresses that embed an IPv4 address of the same answer. A resolver derives them only for a name
/// without IPv6 addresses, so none is removed if one is `expected`.
pub fn without_synthesized(answer: &BTreeSet<IpAddr>, expected: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
    let mut addresses = answer.clone();
    if Family::V6.of(expected).is_empty() {
        addresses.retain(|address| !matches!(address, IpAddr::V6(address) if embeds_any(address, answer)));
    }
    addresses
}

fn embeds_any(address: &Ipv6Addr, others: &BTreeSet<IpAddr>) -> bool {
    let bytes = address.octets();
    POSITIONS.iter().any(|positions| others.contains(&IpAddr::from(positions.map(|position| bytes[position]))))
}

#[cfg(test)]
mod tests {
    use super::super::propagation::tests::addresses;
    use super::*;

    #[test]
    fn only_addresses_derived_from_the_same_answer_are_removed() {
        let expected = addresses(&["10.1.2.3"]);
        for derived in ["64:ff9b::a01:203", "fd00:1:a01:203::", "fd00:1:2:a01:2:300::", "fd00:1:2:3:a:102:300:0"] {
            let answer = addresses(&["10.1.2.3", derived]);
            assert_eq!(without_synthesized(&answer, &expected), expected, "{derived}");
            assert_eq!(without_synthesized(&answer, &answer), answer, "{derived}");
        }
        for stale in ["64:ff9b::a00:1", "fd00::1"] {
            let answer = addresses(&["10.1.2.3", stale]);
            assert_eq!(without_synthesized(&answer, &expected), answer, "{stale}");
        }
    }
}
