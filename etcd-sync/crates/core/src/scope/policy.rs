//! Pattern matching for the cluster-local policy, which lists the keys that must not be copied to another cluster. Its
//! lines come from the local [profiles](super::profiles).

use memchr::memmem::Finder;
use memchr::memrchr;
use thiserror::Error;

use super::by_resource::ByResource;
use crate::object::object_key::split_first;

/// The [`Line::reason`] of lines from add-on profiles and from the operator's profiles.
pub const ADD_ON: &str = "add_on";

/// One line of the policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// Pattern of keys, relative to the Kubernetes prefix: `*` is one segment or a part of one, `**` (last) the rest.
    pub pattern: String,
    /// Short label for metrics, snake_case.
    pub reason: String,
    /// An explanation for users, in one sentence.
    pub why: String,
}

/// Why a pattern cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum PatternError {
    #[error("a segment is empty: write it relative to the Kubernetes prefix, as in `configmaps/*/name`")]
    EmptySegment,
    #[error("`**` is allowed only at the end, alone after a slash")]
    RestNotLast,
    #[error("it must begin with the name of a resource or a group, otherwise it matches every key")]
    Everything,
}

/// The level at which a pattern selects keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MatchLevel {
    /// Objects: `configmaps/*/kube-root-ca.crt`.
    Object,
    /// All objects in a namespace: `*/openshift/**`.
    Namespace,
    /// A resource or a group: `pods/**`.
    Resource,
}

/// Compiled lines, indexed by their first segment and tried in the given order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policy {
    /// Lines whose first segment is literal, or has the form `*.GROUP`.
    by_first_segment: ByResource<Vec<Compiled>>,
    /// Lines with another `*` in the first segment; tried after those above.
    others: Vec<Compiled>,
    /// Prefilter for `others`: a required substring of each pattern. Most keys contain none, and skip those lines.
    required_substrings: Vec<Finder<'static>>,
}

impl Policy {
    /// Checks a pattern without adding it.
    pub(crate) fn validate(pattern: &str) -> Result<(), PatternError> {
        Pattern::compile(pattern).map(drop)
    }

    pub(crate) fn add(&mut self, line: Line) -> Result<(), PatternError> {
        let pattern = Pattern::compile(&line.pattern)?;
        match pattern.segments.first() {
            Some(Segment::Literal(first)) => {
                self.by_first_segment.of_directory(first).push(Compiled { line, pattern });
            }
            Some(Segment::Glob(glob))
                if let Some(group) = glob.strip_prefix(b"*.").filter(|group| !group.contains(&b'*')) =>
            {
                self.by_first_segment.of_group(group).push(Compiled { line, pattern });
            }
            _ => {
                let text = line
                    .pattern
                    .split(['*', '/', '.', '-'])
                    .max_by_key(|text| text.len())
                    .unwrap_or_default()
                    .as_bytes();
                if self.required_substrings.iter().all(|known| known.needle() != text) {
                    self.required_substrings.push(Finder::new(text).into_owned());
                }
                self.others.push(Compiled { line, pattern });
            }
        }
        Ok(())
    }

    /// Keeps only the lines with one of these reasons.
    pub(crate) fn keep_reasons(&mut self, reasons: &[&str]) {
        for lines in self.by_first_segment.values_mut().chain([&mut self.others]) {
            lines.retain(|compiled| reasons.contains(&compiled.line.reason.as_str()));
        }
    }

    /// The names, or patterns of names, of the namespaces whose objects are all filtered.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &str> {
        let names = self.others.iter().filter_map(|it| it.line.pattern.strip_prefix("*/")?.strip_suffix("/**"));
        names.filter(|name| !name.contains('/'))
    }

    /// The first line that matches a key, given relative to the Kubernetes prefix. Lines for which `overrides` is true
    /// are skipped.
    pub(crate) fn find(&self, relative: &[u8], overrides: impl Fn(MatchLevel) -> bool) -> Option<&Line> {
        let (first, _) = split_first(relative);
        let indexed = self.by_first_segment.matching(first).flatten();
        let name = memrchr(b'/', relative).map_or(relative, |slash| &relative[slash + 1..]);
        let is_effective_match = |Compiled { pattern, .. }: &&Compiled| {
            pattern.allows_name(name) && pattern.matches(relative) && !overrides(pattern.level())
        };
        let others = if self.required_substrings.iter().any(|text| text.find(relative).is_some()) {
            &self.others[..]
        } else {
            &[]
        };
        indexed.chain(others).find(is_effective_match).map(|compiled| &compiled.line)
    }
}

#[derive(Clone, Debug)]
struct Compiled {
    line: Line,
    pattern: Pattern,
}

#[derive(Clone, Debug)]
struct Pattern {
    segments: Vec<Segment>,
    /// The pattern ends in `/**`, which matches a slash followed by anything.
    rest: bool,
}

#[derive(Clone, Debug)]
enum Segment {
    Literal(Box<[u8]>),
    /// `*` alone: any segment that is not empty.
    Any,
    /// A segment that contains `*`, which matches zero or more bytes.
    Glob(Box<[u8]>),
}

impl Pattern {
    fn compile(text: &str) -> Result<Self, PatternError> {
        let (body, rest) = match text.strip_suffix("/**") {
            Some(body) => (body, true),
            None => (text, false),
        };
        if matches!(text, "*" | "**") || body == "*" {
            return Err(PatternError::Everything);
        }
        let segments = body.split('/').map(Segment::compile).collect::<Result<Vec<_>, _>>()?;
        if rest && segments.iter().all(|segment| matches!(segment, Segment::Any)) {
            return Err(PatternError::Everything);
        }
        Ok(Pattern { segments, rest })
    }

    fn level(&self) -> MatchLevel {
        match self.segments.first() {
            _ if !self.rest => MatchLevel::Object,
            Some(Segment::Any) => MatchLevel::Namespace,
            _ => MatchLevel::Resource,
        }
    }

    /// A quick test of a key's last segment, which rules out most patterns of single objects.
    fn allows_name(&self, name: &[u8]) -> bool {
        self.rest || self.segments.last().is_some_and(|last| last.matches(name))
    }

    fn matches(&self, key: &[u8]) -> bool {
        let mut left = Some(key);
        for segment in &self.segments {
            let Some(key) = left else { return false };
            let (text, tail) = split_first(key);
            if !segment.matches(text) {
                return false;
            }
            left = tail;
        }
        left.is_some() == self.rest
    }
}

impl Segment {
    fn compile(text: &str) -> Result<Self, PatternError> {
        match text {
            "" => Err(PatternError::EmptySegment),
            "*" => Ok(Segment::Any),
            _ if text.contains("**") => Err(PatternError::RestNotLast),
            _ if text.contains('*') => Ok(Segment::Glob(text.as_bytes().into())),
            _ => Ok(Segment::Literal(text.as_bytes().into())),
        }
    }

    fn matches(&self, text: &[u8]) -> bool {
        match self {
            Segment::Literal(literal) => **literal == *text,
            Segment::Any => !text.is_empty(),
            Segment::Glob(glob) => glob_matches(glob, text),
        }
    }
}

/// Matches `text` against a pattern with `*` wildcards. Backtracks only to the last star, so the worst case is
/// quadratic.
pub(crate) fn glob_matches(glob: &[u8], text: &[u8]) -> bool {
    let mut at = 0;
    let mut position = 0;
    let mut star: Option<(usize, usize)> = None;
    while position < text.len() {
        if glob.get(at) == Some(&b'*') {
            star = Some((at, position));
            at += 1;
        } else if glob.get(at) == Some(&text[position]) {
            at += 1;
            position += 1;
        } else if let Some((star_at, taken)) = star {
            at = star_at + 1;
            position = taken + 1;
            star = Some((star_at, taken + 1));
        } else {
            return false;
        }
    }
    glob[at..].iter().all(|&byte| byte == b'*')
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn matches(pattern: &str, key: &str) -> bool {
        Pattern::compile(pattern).unwrap().matches(key.as_bytes())
    }

    #[test]
    fn built_in_policy_lines_are_valid() {
        let lines = crate::scope::profiles::local_lines(&[]);
        let mut seen = HashSet::new();
        for line in &lines {
            Pattern::compile(&line.pattern).unwrap_or_else(|error| panic!("{}: {error}", line.pattern));
            assert!(seen.insert(&line.pattern), "{} is listed twice", line.pattern);
            assert!(line.reason.bytes().all(|byte| byte == b'_' || byte.is_ascii_lowercase()), "{}", line.reason);
            assert!(line.why.ends_with('.'), "{}", line.why);
        }
        assert!(lines.len() > 40);
    }

    #[test]
    fn single_star_does_not_match_a_slash() {
        assert!(matches("clusterroles/system:*", "clusterroles/system:node"));
        assert!(matches("clusterroles/system:*", "clusterroles/system:"));
        assert!(!matches("clusterroles/system:*", "clusterroles/my-system:node"));
        assert!(!matches("clusterroles/system:*", "clusterroles/system:a/b"));
        assert!(matches("configmaps/*/kube-root-ca.crt", "configmaps/ns/kube-root-ca.crt"));
        assert!(!matches("configmaps/*/kube-root-ca.crt", "configmaps/a/b/kube-root-ca.crt"));
        assert!(!matches("configmaps/*/kube-root-ca.crt", "configmaps//kube-root-ca.crt"));
        assert!(matches("a/x*y*z", "a/xyyz"));
        assert!(!matches("a/x*y*z", "a/xzzy"));
        assert!(matches("*.example.com/widgets/**", "team.example.com/widgets/ns/w"));
    }

    #[test]
    fn trailing_double_star_requires_a_slash() {
        assert!(matches("leases/**", "leases/ns/name"));
        assert!(matches("leases/**", "leases/"));
        assert!(!matches("leases/**", "leases"));
        assert!(!matches("leases/**", "leasesx/ns/name"));
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        let error = |pattern| Pattern::compile(pattern).unwrap_err();
        assert_eq!(error(""), PatternError::EmptySegment);
        assert_eq!(error("/registry/pods/**"), PatternError::EmptySegment);
        assert_eq!(error("pods/"), PatternError::EmptySegment);
        assert_eq!(error("a/**/b"), PatternError::RestNotLast);
        assert_eq!(error("a/b**"), PatternError::RestNotLast);
        assert_eq!(error("**"), PatternError::Everything);
        assert_eq!(error("*/**"), PatternError::Everything);
        assert_eq!(error("*/*/**"), PatternError::Everything);
    }

    #[test]
    fn literal_first_segments_are_tried_before_wildcards() {
        let mut policy = Policy::default();
        for pattern in ["*/ns/secret", "pods/**", "pods/ns/secret"] {
            policy.add(Line { pattern: pattern.into(), reason: "r".into(), why: "w".into() }).unwrap();
        }
        assert_eq!(policy.find(b"pods/ns/secret", |_| false).unwrap().pattern, "pods/**");
        assert_eq!(policy.find(b"secrets/ns/secret", |_| false).unwrap().pattern, "*/ns/secret");
        assert_eq!(policy.find(b"secrets/ns/other", |_| false), None);
        assert_eq!(policy.find(b"", |_| false), None);
    }
}
