//! Validation of names. Callers whose syntax differs from that of Kubernetes describe it with a [`NameRule`].

/// The syntax of a name: ASCII letters, digits and some punctuation. An empty name never matches.
#[derive(Clone, Copy, Debug)]
pub struct NameRule {
    punctuation: &'static str,
    upper_case: bool,
    max_len: usize,
    alphanumeric_start: bool,
    alphanumeric_end: bool,
}

impl NameRule {
    /// Allows lower-case letters, digits and `punctuation`, at any position.
    pub const fn lower_case(punctuation: &'static str) -> Self {
        Self { punctuation, upper_case: false, max_len: usize::MAX, alphanumeric_start: false, alphanumeric_end: false }
    }

    /// Like [`NameRule::lower_case`], but also allows upper-case letters.
    pub const fn any_case(punctuation: &'static str) -> Self {
        Self { upper_case: true, ..Self::lower_case(punctuation) }
    }

    pub const fn max_len(self, max_len: usize) -> Self {
        Self { max_len, ..self }
    }

    /// Forbids punctuation as the first character.
    pub const fn alphanumeric_start(self) -> Self {
        Self { alphanumeric_start: true, ..self }
    }

    /// Forbids punctuation as the first and the last character.
    pub const fn alphanumeric_ends(self) -> Self {
        Self { alphanumeric_start: true, alphanumeric_end: true, ..self }
    }

    pub fn matches(self, text: &str) -> bool {
        let is_alphanumeric = |c: char| c.is_ascii_alphanumeric() && (self.upper_case || !c.is_ascii_uppercase());
        (1..=self.max_len).contains(&text.len())
            && (!self.alphanumeric_start || text.starts_with(is_alphanumeric))
            && (!self.alphanumeric_end || text.ends_with(is_alphanumeric))
            && text.chars().all(|c| is_alphanumeric(c) || self.punctuation.contains(c))
    }
}

const DNS_PART: NameRule = NameRule::lower_case("-").alphanumeric_ends();

/// Whether the text is an RFC 1123 label, as the name of a namespace must be.
pub fn is_dns_label(text: &str) -> bool {
    DNS_PART.max_len(63).matches(text)
}

/// Whether the text is an RFC 1123 subdomain, as most object names must be. Kubernetes limits only the total length.
pub fn is_dns_subdomain(text: &str) -> bool {
    text.len() <= 253 && text.split('.').all(|part| DNS_PART.matches(part))
}

/// Whether the text is valid as a label's key without the prefix, or as a non-empty label value.
pub fn is_label_name(text: &str) -> bool {
    NameRule::any_case("-_.").max_len(63).alphanumeric_ends().matches(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_validators_check_case_punctuation_and_length() {
        let check = |text: &str| [is_dns_label(text), is_dns_subdomain(text), is_label_name(text)];
        assert_eq!(check("a-1"), [true; 3]);
        assert_eq!(check("a.b"), [false, true, true]);
        for text in ["A", "a_b", "a..b", "a.-b"] {
            assert_eq!(check(text), [false, false, true], "{text}");
        }
        for text in ["", "-a", "a-", "a/b", "é"] {
            assert_eq!(check(text), [false; 3], "{text}");
        }
        let by_length = [63, 64, 253, 254].map(|length| check(&"a".repeat(length)));
        assert_eq!(by_length, [[true; 3], [false, true, false], [false, true, false], [false; 3]]);
    }

    #[test]
    fn name_may_start_or_end_with_punctuation_unless_its_rule_forbids_it() {
        let rule = NameRule::lower_case("-");
        assert!(rule.matches("-a-") && !rule.matches(""));
        assert!(rule.alphanumeric_start().matches("a-") && !rule.alphanumeric_start().matches("-a"));
    }
}
