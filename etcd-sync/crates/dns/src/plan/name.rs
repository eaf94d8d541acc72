//! Names of hosts and zones.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a domain name of letters, digits, dashes and dots, like global.example.com")]
pub struct BadName;

/// Validates a domain name, and returns it in lower case without a trailing dot. It may have 253 characters in labels
/// of 1 to 63 (RFC 1035), and no wildcards or escapes.
pub fn name(text: &str) -> Result<String, BadName> {
    let without_dot = text.strip_suffix('.').unwrap_or(text);
    let rule = common_text::names::NameRule::any_case("-_").max_len(63);
    let good = |label: &str| rule.matches(label) && !label.starts_with('-');
    if without_dot.len() > 253 || !without_dot.split('.').all(good) {
        return Err(BadName);
    }
    Ok(without_dot.to_ascii_lowercase())
}

/// Whether `name` is `zone` or a subdomain of it. Both must be normalized by [`name`].
pub fn is_in_zone(name: &str, zone: &str) -> bool {
    name == zone || name.strip_suffix(zone).is_some_and(|rest| rest.ends_with('.'))
}

/// The name and its parent domains, longest first, without the root.
pub fn parents(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| name.split_once('.').map(|(_, above)| above))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_are_validated_and_normalized() {
        assert_eq!(name("Global.Example.COM.").unwrap(), "global.example.com");
        assert_eq!(name("corp").unwrap(), "corp");
        for bad in ["", ".", "a..b", "*.example.com", "a b", "a/b", "-a.b", "10.0.0.1:53", &"a".repeat(64), "ü.de"] {
            assert_eq!(name(bad), Err(BadName), "{bad}");
        }
        assert_eq!(name(&vec!["a".repeat(63); 4].join(".")), Err(BadName));
    }

    #[test]
    fn zone_membership_respects_label_boundaries() {
        assert!(is_in_zone("a.b.c", "b.c") && is_in_zone("b.c", "b.c"));
        assert!(!is_in_zone("ab.c", "b.c") && !is_in_zone("c", "b.c"));
        assert_eq!(parents("a.b.c").collect::<Vec<_>>(), ["a.b.c", "b.c", "c"]);
    }

    proptest! {
        #[test]
        fn name_is_in_the_zone_of_each_parent(text in "[a-z]{1,5}(\\.[a-z]{1,5}){0,5}") {
            let normalized = name(&text).unwrap();
            prop_assert!(parents(&normalized).all(|above| is_in_zone(&normalized, above)));
            prop_assert_eq!(parents(&normalized).count(), normalized.split('.').count());
        }

        #[test]
        fn normalization_is_idempotent(text in ".*") {
            if let Ok(normalized) = name(&text) {
                prop_assert_eq!(name(&normalized), Ok(normalized));
            }
        }
    }
}
