//! The operator's rules, one line each: `include secrets namespace=cpaas-system name=plan-*`. The first that matches a key decides, before
//! excluded namespaces and the cluster-local policy.

mod error;
mod list;
mod namespaces;

pub use self::error::RuleError;
pub(super) use self::list::Rules;
use crate::object::Header;
use crate::object::object_key::Parts;
use crate::scope::directory::{directory_of, keys_omit_group};
use crate::scope::policy::{MatchLevel, glob_matches};

/// Namespaces that are local to each cluster. A rule can include only named objects from them.
pub const SYSTEM_NAMESPACES: [&str; 3] = ["kube-node-lease", "kube-public", "kube-system"];

/// The number of rules is limited because every key is matched against each that names no resource and no namespace.
pub const RULES_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    text: String,
    includes: bool,
    subject: Subject,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    /// A complete key. Below a plain prefix, it may contain wildcards.
    Key(String),
    Objects {
        resource: Resource,
        namespace: Option<String>,
        name: Option<String>,
        content: Content,
    },
}

/// Conditions on an object's value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Content {
    /// Label key, and pattern for its value.
    label: Option<(String, String)>,
    /// Owner kind, and pattern for its name.
    owner: Option<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Resource {
    Any,
    /// All resources of a group and its subgroups.
    Group(String),
    /// The resource's directory relative to the Kubernetes prefix, with a trailing slash.
    One(String),
}

impl Rule {
    pub fn parse(text: &str) -> Result<Rule, RuleError> {
        let mut words = text.split_whitespace();
        let includes = match words.next() {
            Some("include") => true,
            Some("exclude") => false,
            _ => return Err(RuleError::NoAction),
        };
        let target = words.next().ok_or(RuleError::NoResource)?;
        let subject = match target.strip_prefix("key=") {
            Some("") => return Err(RuleError::NoResource),
            Some(key) => match words.next() {
                Some(more) => return Err(RuleError::BadCondition(more.to_owned())),
                None => Subject::Key(key.to_owned()),
            },
            None => objects(target, words)?,
        };
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let rule = Rule { text, includes, subject };
        rule.check()?;
        Ok(rule)
    }

    /// The rule as it was given, with single spaces.
    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn includes(&self) -> bool {
        self.includes
    }

    /// The key or key pattern of a `key=` rule.
    pub fn key(&self) -> Option<&str> {
        match &self.subject {
            Subject::Key(key) => Some(key),
            Subject::Objects { .. } => None,
        }
    }

    /// Whether the rule has a `label=` or `owner=` condition.
    pub fn needs_content(&self) -> bool {
        matches!(&self.subject, Subject::Objects { content, .. } if *content != Content::default())
    }

    /// Whether the rule names this resource, and excludes all of its objects.
    pub fn excludes_resource(&self, name: &str) -> bool {
        let Subject::Objects { resource: Resource::One(directory), namespace, name: pattern, .. } = &self.subject
        else {
            return false;
        };
        let has_all = is_any(namespace) && is_any(pattern) && !self.needs_content();
        !self.includes && has_all && directory_of(name).as_ref() == Some(directory)
    }

    /// The common prefix of all keys that the rule can match, relative to a Kubernetes prefix.
    pub(super) fn key_prefix(&self) -> String {
        let Subject::Objects { resource: Resource::One(directory), namespace, name, .. } = &self.subject else {
            return String::new();
        };
        match namespace {
            None => directory.clone(),
            Some(namespace) if namespace.contains('*') => directory.clone() + literal_prefix(namespace),
            Some(namespace) => format!("{directory}{namespace}/{}", name.as_deref().map_or("", literal_prefix)),
        }
    }

    /// Whether the rule matches a key. `object` is the parsed key, if it is an object key. `header` is given if the
    /// value was read.
    pub(super) fn matches(&self, key: &[u8], relative: &[u8], object: Option<&Parts>, header: Option<&Header>) -> bool {
        let (resource, namespace, name, content) = match &self.subject {
            Subject::Key(pattern) => return glob_matches(pattern.as_bytes(), key),
            Subject::Objects { resource, namespace, name, content } => (resource, namespace, name, content),
        };
        if self.needs_content() && !header.is_some_and(|header| content.matches(header)) {
            return false;
        }
        let Some(object) = object else { return false };
        let fits = |pattern: &Option<String>, text: Option<&[u8]>| match (pattern, text) {
            (None, _) => true,
            (Some(pattern), Some(text)) => glob_matches(pattern.as_bytes(), text),
            (Some(_), None) => false,
        };
        let resource_matches = match resource {
            Resource::Any => true,
            Resource::One(directory) => relative.starts_with(directory.as_bytes()),
            Resource::Group(group) => object.group.is_some_and(|of| is_in_group(of, group.as_bytes())),
        };
        resource_matches
            && fits(namespace, object.namespace)
            && fits(name, Some(object.name))
            && self.respects_system_namespaces(relative, object)
    }

    /// Whether the rule names the resource, the namespace or the object explicitly, depending on `level`. Only such a
    /// rule overrides a line of the cluster-local policy of that level.
    pub(super) fn is_explicit_at(&self, level: MatchLevel) -> bool {
        match &self.subject {
            Subject::Key(_) => true,
            Subject::Objects { resource, namespace, name, .. } => match level {
                MatchLevel::Resource => *resource != Resource::Any,
                MatchLevel::Namespace => !is_any(namespace),
                MatchLevel::Object => name.as_ref().is_some_and(|pattern| !pattern.contains('*')),
            },
        }
    }

    /// Whether the rule excludes all objects of some namespaces, or the Namespace objects.
    pub(super) fn excludes_whole_namespaces(&self) -> bool {
        let Subject::Objects { resource, namespace, name, .. } = &self.subject else { return false };
        let has_all_contents = *resource == Resource::Any && namespace.is_some() && is_any(name);
        !self.includes && !self.needs_content() && (has_all_contents || self.key_prefix().starts_with("namespaces/"))
    }

    /// Prevents wildcards in include rules from matching in the system namespaces.
    fn respects_system_namespaces(&self, relative: &[u8], object: &Parts) -> bool {
        let Subject::Objects { namespace, .. } = &self.subject else { return true };
        let is_system_namespace_object = relative.starts_with(b"namespaces/") && is_system_namespace(object.name);
        let is_inside = object.namespace.is_some_and(is_system_namespace);
        let is_named = namespace.as_ref().is_some_and(|pattern| !pattern.contains('*'));
        !self.includes || !(is_system_namespace_object || is_inside && !is_named)
    }

    /// Rejects rules that parse but are unsafe or meaningless.
    fn check(&self) -> Result<(), RuleError> {
        let Subject::Objects { resource, namespace, name, .. } = &self.subject else { return Ok(()) };
        let is_namespaces = *resource == Resource::One("namespaces/".into());
        if self.includes && self.needs_content() {
            return Err(RuleError::IncludesByContent);
        }
        let has_no_limit = *resource == Resource::Any && is_any(namespace) && is_any(name) && !self.needs_content();
        if has_no_limit && !self.excludes_other_namespaces() {
            return Err(RuleError::Everything);
        }
        if is_namespaces && namespace.is_some() {
            return Err(RuleError::NamespaceOfNamespace);
        }
        let own = |pattern: &Option<String>| pattern.clone().filter(|name| is_system_namespace(name.as_bytes()));
        let whole = if is_namespaces { own(name) } else { own(namespace).filter(|_| is_any(name)) };
        match whole.filter(|_| self.includes) {
            Some(name) => Err(RuleError::OwnNamespace(name)),
            None => Ok(()),
        }
    }
}

impl Content {
    fn matches(&self, header: &Header) -> bool {
        let fits = |pattern: &str, text: &str| glob_matches(pattern.as_bytes(), text.as_bytes());
        let label =
            self.label.as_ref().is_none_or(|(key, value)| header.label(key).is_some_and(|found| fits(value, found)));
        let is_owned = |(kind, name): &(String, String)| {
            header.owners.iter().any(|owner| owner.kind == *kind && fits(name, &owner.name))
        };
        label && self.owner.as_ref().is_none_or(is_owned)
    }
}

fn objects<'a>(resource: &str, conditions: impl Iterator<Item = &'a str>) -> Result<Subject, RuleError> {
    let resource = match resource.strip_prefix("*.") {
        _ if resource == "*" => Resource::Any,
        Some(group) if directory_of(group).is_none() => return Err(RuleError::BadResource(resource.to_owned())),
        Some(group) if keys_omit_group(group) => return Err(RuleError::BuiltInGroup(group.to_owned())),
        Some(group) => Resource::Group(group.to_owned()),
        None => Resource::One(directory_of(resource).ok_or_else(|| RuleError::BadResource(resource.to_owned()))?),
    };
    let mut namespace = None;
    let mut name = None;
    let mut content = Content::default();
    for condition in conditions {
        let unexpected = || RuleError::BadCondition(condition.to_owned());
        let (part, pattern) = condition.split_once('=').ok_or_else(unexpected)?;
        let pair = |separator: char| {
            let (first, second) = pattern.split_once(separator).ok_or_else(unexpected)?;
            let has_both_parts = !first.is_empty() && !second.is_empty();
            has_both_parts.then(|| (first.to_owned(), second.to_owned())).ok_or_else(unexpected)
        };
        let content_condition = match part {
            "label" => Some((&mut content.label, pair('=')?)),
            "owner" => Some((&mut content.owner, pair('/')?)),
            _ => None,
        };
        if let Some((place, pair)) = content_condition {
            if place.replace(pair).is_some() {
                return Err(unexpected());
            }
            continue;
        }
        let place = match part {
            "namespace" => &mut namespace,
            "name" => &mut name,
            _ => return Err(unexpected()),
        };
        if pattern.is_empty() || pattern.contains('/') {
            return Err(RuleError::BadPattern(pattern.to_owned()));
        }
        if place.replace(pattern.to_owned()).is_some() {
            return Err(unexpected());
        }
    }
    Ok(Subject::Objects { resource, namespace, name, content })
}

/// The part of a pattern before its first wildcard.
fn literal_prefix(pattern: &str) -> &str {
    pattern.split('*').next().unwrap_or_default()
}

/// Whether a pattern is absent or matches everything.
fn is_any(pattern: &Option<String>) -> bool {
    pattern.as_ref().is_none_or(|pattern| pattern.bytes().all(|byte| byte == b'*'))
}

pub(super) fn is_system_namespace(namespace: &[u8]) -> bool {
    SYSTEM_NAMESPACES.iter().any(|own| own.as_bytes() == namespace)
}

fn is_in_group(of: &[u8], group: &[u8]) -> bool {
    of.strip_suffix(group).is_some_and(|before| before.is_empty() || before.ends_with(b"."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(rule: &str, relative: &str) -> bool {
        let object = Parts::of(relative.as_bytes());
        let rule = Rule::parse(rule).unwrap_or_else(|error| panic!("{rule}: {error}"));
        rule.matches(format!("/registry/{relative}").as_bytes(), relative.as_bytes(), object.as_ref(), None)
    }

    #[test]
    fn a_rule_matches_by_resource_namespace_and_name() {
        for (rule, relative, expected) in [
            ("include secrets namespace=cpaas-system name=plan-*", "secrets/cpaas-system/plan-1", true),
            ("include secrets namespace=cpaas-system name=plan-*", "secrets/cpaas-system/other", false),
            ("include secrets namespace=cpaas-system name=plan-*", "secrets/apps/plan-1", false),
            ("include secrets namespace=cpaas-system name=plan-*", "configmaps/cpaas-system/plan-1", false),
            ("exclude machines.platform.tkestack.io name=global", "platform.tkestack.io/machines/global", true),
            ("exclude machines.platform.tkestack.io name=global", "platform.tkestack.io/machines/global-2", false),
            ("exclude machines.platform.tkestack.io name=global", "cluster.x-k8s.io/machines/apps/global", false),
            ("exclude *.platform.tkestack.io", "platform.tkestack.io/machines/a", true),
            ("exclude *.tkestack.io", "platform.tkestack.io/machines/a", true),
            ("exclude *.kestack.io", "platform.tkestack.io/machines/a", false),
            ("exclude * namespace=team-*", "services/specs/team-a/web", true),
            ("exclude * namespace=team-*", "persistentvolumes/team-a", false),
            ("exclude services", "services/specs/a/web", true),
            ("exclude services", "services/endpoints/a/web", false),
            ("exclude nodes", "minions/a", true),
            ("exclude key=/registry/secrets/a/b", "secrets/a/b", true),
            ("exclude key=/registry/secrets/a/b", "secrets/a/bc", false),
            ("exclude * namespace=a", "ranges/a/b", false),
        ] {
            assert_eq!(matches(rule, relative), expected, "{rule}: {relative}");
        }
    }

    #[test]
    fn exclude_rules_match_labels_and_owners() {
        let owner = crate::object::Owner { kind: "Cluster".into(), name: "global".into(), ..Default::default() };
        let labels = vec![("cpaas.io/cluster".to_owned(), "global".to_owned())];
        let header = Header { labels, owners: vec![owner], ..Header::default() };
        let matches = |rule: &str, header: Option<&Header>| {
            let relative = b"secrets/a/b";
            Rule::parse(rule).unwrap().matches(b"", relative, Parts::of(relative).as_ref(), header)
        };
        for (rule, expected) in [
            ("exclude secrets label=cpaas.io/cluster=global", true),
            ("exclude * label=cpaas.io/cluster=*", true),
            ("exclude secrets label=cpaas.io/cluster=business", false),
            ("exclude secrets label=cluster=global", false),
            ("exclude configmaps label=cpaas.io/cluster=global", false),
            ("exclude secrets owner=Cluster/glob*", true),
            ("exclude secrets owner=Cluster/business", false),
            ("exclude secrets owner=Machine/global", false),
            ("exclude secrets owner=Cluster/global label=cpaas.io/cluster=business", false),
        ] {
            assert_eq!(matches(rule, Some(&header)), expected, "{rule}");
            assert!(!matches(rule, None), "{rule}: a value that cannot be read matches no such rule");
        }
    }

    #[test]
    fn key_prefix_ends_at_the_first_wildcard() {
        for (rule, expected) in [
            ("include secrets namespace=a name=plan-*", "secrets/a/plan-"),
            ("include secrets namespace=a", "secrets/a/"),
            ("include secrets namespace=a-*", "secrets/a-"),
            ("include secrets name=a", "secrets/"),
            ("include machines.example.com name=a", "example.com/machines/"),
            ("include * namespace=a", ""),
        ] {
            assert_eq!(Rule::parse(rule).unwrap().key_prefix(), expected, "{rule}");
        }
    }

    #[test]
    fn wildcards_never_include_system_namespaces() {
        for own in SYSTEM_NAMESPACES {
            let secret = format!("secrets/{own}/a");
            for rule in ["include secrets", "include secrets name=a", "include * namespace=kube-*"] {
                assert!(!matches(rule, &secret), "{rule}: {secret}");
                assert!(matches(&rule.replace("include", "exclude"), &secret), "{rule}: {secret}");
            }
            assert!(!matches("include namespaces", &format!("namespaces/{own}")));
            assert!(matches(&format!("include secrets namespace={own} name=a*"), &secret));
        }
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for (rule, expected) in [
            ("", "include or exclude"),
            ("add secrets", "include or exclude"),
            ("include", "must be followed by a resource"),
            ("include key=", "must be followed by a resource"),
            ("include Secret", "\"Secret\" is not a resource"),
            ("include secrets/a", "\"secrets/a\" is not a resource"),
            ("include *.", "\"*.\" is not a resource"),
            ("include *.apps", "\"apps\" is a built-in group"),
            ("include secrets plan", "\"plan\" is not expected here"),
            ("include secrets kind=x", "\"kind=x\" is not expected here"),
            ("include secrets label=a=b", "work only in exclude rules"),
            ("include secrets owner=Cluster/a", "work only in exclude rules"),
            ("exclude secrets label=a", "\"label=a\" is not expected here"),
            ("exclude secrets owner=Cluster/", "\"owner=Cluster/\" is not expected here"),
            ("include secrets name=a name=b", "\"name=b\" is not expected here"),
            ("exclude key=/a name=b", "\"name=b\" is not expected here"),
            ("include secrets name=", "\"\" is not a name pattern"),
            ("include secrets name=a/b", "\"a/b\" is not a name pattern"),
            ("exclude *", "every object"),
            ("include * namespace=* name=**", "every object"),
            ("exclude * name=*", "every object"),
            ("exclude namespaces namespace=a", "namespaces name=NAME"),
            ("include * namespace=kube-system", "kube-system belongs to one cluster"),
            ("include secrets namespace=kube-public name=*", "kube-public belongs to one cluster"),
            ("include namespaces name=kube-node-lease", "kube-node-lease belongs to one cluster"),
        ] {
            let error = Rule::parse(rule).expect_err(rule).to_string();
            assert!(error.contains(expected), "{rule}: {error}");
        }
    }
}
