//! Finds the resource that a user means by a word such as `deploy`.

use super::error::{QueryError, excerpt};
use crate::kind::{GroupResource, Kind};
use crate::version::{EVENTS_GROUP, is_served_version};

/// Parses `deployments.apps` or `pods`.
pub fn parse_group_resource(text: &str) -> GroupResource {
    let (resource, group) = text.split_once('.').unwrap_or((text, ""));
    GroupResource::new(group, resource)
}

/// Finds a resource by its plural, singular, kind or short name in any letter case, optionally followed by `.GROUP` or
/// `.VERSION.GROUP`. Full names take precedence over short names, and Kubernetes' groups over others, as in kubectl.
pub fn resolve_kind<'a>(typed: &str, kinds: impl IntoIterator<Item = &'a Kind>) -> Result<&'a Kind, QueryError> {
    let lowercase = typed.to_lowercase();
    let (name, qualifier) = lowercase.split_once('.').map_or((&*lowercase, None), |(name, rest)| (name, Some(rest)));
    let mut found: Vec<_> = kinds
        .into_iter()
        .filter(|kind| qualifier.is_none_or(|qualifier| split_qualifier(kind, qualifier).is_some()))
        .filter_map(|kind| Some((rank(kind, name)?, kind)))
        .collect();
    found.sort_by_key(|(rank, kind)| (*rank, &kind.resource));
    found.dedup_by_key(|(_, kind)| &kind.resource);
    let Some(&(best, kind)) = found.first() else {
        return Err(QueryError::Invalid(format!("the catalog has no resource {}", excerpt(typed))));
    };
    let best_matches = found.iter().filter(|(rank, _)| *rank == best);
    let names: Vec<_> = best_matches.map(|(_, kind)| excerpt(&kind.resource.to_string())).collect();
    match names.len() {
        1 => Ok(kind),
        _ => Err(QueryError::Invalid(format!("{} is ambiguous; use {}", excerpt(typed), names.join(" or ")))),
    }
}

/// Extracts the group and version from a resource argument such as `deployments.v1.apps`; `None` if any stored version
/// is acceptable.
pub fn named_version(typed: &str, kind: &Kind) -> Option<(String, String)> {
    let qualifier = typed.split_once('.')?.1.to_lowercase();
    let (group, version) = split_qualifier(kind, &qualifier)?;
    Some((group.to_owned(), version.or((group != kind.resource.group).then_some("v1"))?.to_owned()))
}

/// Reads `GROUP` or `VERSION.GROUP`; `None` if the resource is not served there.
fn split_qualifier<'q>(kind: &Kind, qualifier: &'q str) -> Option<(&'q str, Option<&'q str>)> {
    let (version, rest) = qualifier.split_once('.').unwrap_or((qualifier, ""));
    let is_group = |group: &str| {
        group == kind.resource.group || (group == EVENTS_GROUP && kind.resource == GroupResource::new("", "events"))
    };
    if is_group(qualifier) {
        Some((qualifier, None))
    } else {
        (is_group(rest) && is_served_version(kind, version)).then_some((rest, Some(version)))
    }
}

/// The precedence of a matching resource, lowest first.
fn rank(kind: &Kind, name: &str) -> Option<(bool, u8)> {
    let matches = |known: &String| !known.is_empty() && known.eq_ignore_ascii_case(name);
    let by_full_name = [&kind.resource.resource, &kind.singular, &kind.kind].into_iter().any(matches);
    let origin = match kind.resource.group.as_str() {
        "" => 0,
        group if !group.contains('.') || group.ends_with(".k8s.io") => 1,
        _ => 2,
    };
    (by_full_name || kind.short_names.iter().any(matches)).then_some((!by_full_name, origin))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(typed: &str) -> Result<String, String> {
        let kinds = [
            ("services.serving.knative.dev", "Service", "ksvc"),
            ("services", "Service", "svc"),
            ("events", "Event", "ev"),
            ("deployments.apps", "Deployment", "deploy"),
            ("deployments.apps", "Deployment", "deploy"),
            ("backups.a.io", "Backup", "service"),
            ("backups.b.io", "Backup", "b"),
        ];
        let kinds = kinds.map(|(resource, kind, short)| Kind {
            resource: parse_group_resource(resource),
            kind: kind.into(),
            versions: vec!["v1".into()],
            short_names: vec![short.into()],
            ..Kind::default()
        });
        resolve_kind(typed, &kinds).map(|kind| kind.resource.to_string()).map_err(|error| error.to_string())
    }

    #[test]
    fn resolve_kind_accepts_kubectl_short_singular_and_qualified_names() {
        for typed in ["deploy", "Deployment", "deployments", "deployments.apps", "Deployment.v1.apps", "deploy.apps"] {
            assert_eq!(resolve(typed).as_deref(), Ok("deployments.apps"), "{typed}");
        }
        assert_eq!(resolve("service").as_deref(), Ok("services"));
        assert_eq!(resolve("service.serving.knative.dev").as_deref(), Ok("services.serving.knative.dev"));
        assert_eq!(resolve("events.events.k8s.io").as_deref(), Ok("events"));
    }

    #[test]
    fn unknown_and_ambiguous_names_are_refused() {
        assert_eq!(resolve("backup").unwrap_err(), r#""backup" is ambiguous; use "backups.a.io" or "backups.b.io""#);
        for typed in ["", "pods", "deployments.batch", "deployments.v2.apps"] {
            assert!(resolve(typed).unwrap_err().contains("no resource"), "{typed}");
        }
    }
}
