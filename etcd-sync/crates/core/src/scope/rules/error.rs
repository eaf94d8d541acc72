//! Errors in the text of a rule.

use thiserror::Error;

/// Why a rule cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RuleError {
    #[error("it must begin with include or exclude, as in: include secrets namespace=cpaas-system name=plan-*")]
    NoAction,
    #[error(
        "include or exclude must be followed by a resource as kubectl names it (machines.cluster.x-k8s.io), or by \
         key=KEY"
    )]
    NoResource,
    #[error(
        "{0:?} is not a resource: name it as kubectl does, like secrets or machines.cluster.x-k8s.io; * is every resource"
    )]
    BadResource(String),
    #[error(
        "{0:?} is a built-in group, and etcd keys do not contain its name: write one rule for each of its resources"
    )]
    BuiltInGroup(String),
    #[error(
        "{0:?} is not expected here. A resource may be followed by namespace=PATTERN, name=PATTERN, label=KEY=VALUE \
         and owner=KIND/NAME, each at most once. Nothing may follow key="
    )]
    BadCondition(String),
    #[error(
        "label= and owner= work only in exclude rules. Write the exclude rule first, then include the rest by \
         namespace= and name="
    )]
    IncludesByContent,
    #[error("{0:?} is not a name pattern: expected text without a slash, in which * matches any characters")]
    BadPattern(String),
    #[error(
        "it would match every object: name a resource, some namespaces or some names. To synchronize only some \
         namespaces, include them, and end the rules with: exclude * namespace=*"
    )]
    Everything,
    #[error("namespace= does not apply to namespaces: write namespaces name=NAME")]
    NamespaceOfNamespace,
    #[error(
        "{0} belongs to one cluster: the primary's accounts, tokens and controllers would replace the standby's own. \
         Use name= to include single objects from it"
    )]
    OwnNamespace(String),
    #[error("the key is outside the synchronized prefixes (--prefix, --plain-prefix)")]
    KeyOutsidePrefixes,
    #[error(
        "key= needs a complete Kubernetes key. To match several objects, name the resource, as in: exclude secrets \
         name=a-*"
    )]
    KeyPattern,
}
