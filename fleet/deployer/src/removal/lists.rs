//! Lists objects in a child. Each function returns `None` if the child refuses, or if the result exceeds a limit.

use std::collections::BTreeSet;

use etcd_sync_fleet_api::apps::Feed;
use etcd_sync_fleet_core::distribution::deploy::deletion::LiveObject;
use etcd_sync_fleet_core::distribution::deploy::objects::{MAX_TRACKED, items, used_by};
use etcd_sync_fleet_core::names::is_dns_label;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::child::Child;
use crate::error::{Error, Result};
use crate::requests::all;
use crate::resources;

/// The list page sizes to try. The second is used if a response is too large.
const PAGE_SIZES: [usize; 2] = [200, 10];
const MAX_PAGES: usize = MAX_TRACKED / PAGE_SIZES[1];
/// The limit on API versions, and on kinds, during discovery.
const MAX_KINDS: usize = 2000;

/// All objects in a namespace, except events.
pub(super) async fn namespace(child: &Child, name: &str) -> Result<Option<Vec<LiveObject>>> {
    let Some(mut kinds) = kinds_of(child, |_| true).await? else { return Ok(None) };
    kinds.retain(|kind| kind.is_namespaced && kind.plural != "events");
    let scope = format!("/namespaces/{name}");
    let mut objects = Vec::new();
    for kinds in kinds.chunks(8) {
        for listed in all(Vec::from_iter(kinds.iter().map(|kind| kind.list(child, &scope)))).await? {
            match listed.filter(|listed| objects.len() + listed.len() <= MAX_TRACKED) {
                Some(listed) => objects.extend(listed),
                None => return Ok(None),
            }
        }
    }
    Ok(Some(objects))
}

/// Lists the custom resources of a CRD. Returns `None` if they cannot be listed or no version is served.
pub(super) async fn instances(child: &Child, crd: &str) -> Result<Option<Vec<LiveObject>>> {
    let Some((plural, group)) = crd.split_once('.').filter(|_| crd.split('.').all(is_dns_label)) else {
        return Ok(None);
    };
    let root = format!("/apis/{group}");
    let Some(group) = none_if_refused(child.get(&format!("read {root}"), &root).await)?.flatten() else {
        return Ok(None);
    };
    match kinds(child, Vec::from_iter(versions(&group))).await?.iter().flatten().find(|kind| kind.plural == plural) {
        Some(kind) => kind.list(child, "").await,
        None => Ok(None),
    }
}

/// The kinds of the API groups that `is_wanted` selects by name.
pub(crate) async fn kinds_of(child: &Child, is_wanted: impl Fn(&str) -> bool) -> Result<Option<Vec<ServedKind>>> {
    let Some(list) = none_if_refused(child.get("read /apis", "/apis").await)?.flatten() else { return Ok(None) };
    let mut wanted = Vec::from_iter(is_wanted("").then_some("v1"));
    wanted.extend(items(&list["groups"]).filter(|it| it["name"].as_str().is_some_and(&is_wanted)).flat_map(versions));
    kinds(child, wanted).await
}

/// The unfinished pods in a namespace, and the objects that each needs.
pub(super) async fn pods(child: &Child, namespace: &str) -> Result<Option<Vec<(LiveObject, Vec<Feed>)>>> {
    let path =
        format!("/api/v1/namespaces/{namespace}/pods?fieldSelector=status.phase!=Succeeded,status.phase!=Failed&");
    let convert = |pod: &Value| {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": pod["metadata"], "spec": pod["spec"]});
        (LiveObject::of(Feed::of(&pod), &pod), used_by(&pod, namespace))
    };
    pages(child, &path, true, convert).await
}

/// Maps a refused request to `None`. Transient failures (429 and 502 to 504) become retryable errors.
pub(super) fn none_if_refused<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Refused(429, message)) => Err(Error::Unavailable(message)),
        Err(Error::Refused(502..=504, message)) => Err(Error::Waiting(message)),
        Err(Error::Refused(..)) => Ok(None),
        other => other.map(Some),
    }
}

/// A kind whose objects can be listed and deleted.
pub(crate) struct ServedKind {
    /// The API version and the kind.
    pub id: Feed,
    pub plural: String,
    is_namespaced: bool,
}

impl ServedKind {
    async fn list(&self, child: &Child, scope: &str) -> Result<Option<Vec<LiveObject>>> {
        let convert = |object: &Value| {
            let Feed { namespace, name, .. } = Feed::of(object);
            LiveObject::of(Feed { namespace, name, ..self.id.clone() }, object)
        };
        pages(child, &format!("{}{scope}/{}?", resources::api_version_path(&self.id), self.plural), false, convert)
            .await
    }
}

fn versions(group: &Value) -> impl Iterator<Item = &str> {
    items(&group["versions"]).filter_map(|version| version["groupVersion"].as_str())
}

/// Discovers the kinds that can be listed and deleted, each in the first of `versions` that serves it.
async fn kinds(child: &Child, versions: Vec<&str>) -> Result<Option<Vec<ServedKind>>> {
    let mut kinds = Vec::new();
    let mut seen = BTreeSet::new();
    for (index, version) in versions.into_iter().enumerate() {
        let id = Feed { api_version: version.into(), kind: "Any".into(), name: "any".into(), ..Feed::default() };
        if index.max(kinds.len()) > MAX_KINDS || resources::validate(&id).is_err() {
            return Ok(None);
        }
        let root = resources::api_version_path(&id);
        let Some(list) = none_if_refused(child.get(&format!("read {root}"), &root).await)? else { return Ok(None) };
        for resource in list.iter().flat_map(|list| items(&list["resources"])) {
            let supports_verb = |verb: &str| items(&resource["verbs"]).any(|other| other == verb);
            let plural = resource["name"].as_str().unwrap_or_default().to_owned();
            if is_dns_label(&plural)
                && supports_verb("list")
                && supports_verb("delete")
                && seen.insert(format!("{plural}.{}", id.group()))
            {
                let id = Feed { kind: resource["kind"].as_str().unwrap_or_default().into(), ..id.clone() };
                kinds.push(ServedKind { id, plural, is_namespaced: resource["namespaced"] == true });
            }
        }
    }
    Ok(Some(kinds))
}

/// Reads a list, or only its metadata. `path` ends in `?` or `&`.
async fn pages<T>(
    child: &Child,
    path: &str,
    needs_full_objects: bool,
    convert: impl Fn(&Value) -> T,
) -> Result<Option<Vec<T>>> {
    let what = "list the objects that a deletion affects";
    let mut objects = Vec::new();
    let mut size = PAGE_SIZES[0];
    let mut token = String::new();
    for _ in 0..MAX_PAGES {
        let path = format!("{path}limit={size}&continue={}", utf8_percent_encode(&token, NON_ALPHANUMERIC));
        let page = if needs_full_objects {
            child.get(what, &path).await.map(Option::unwrap_or_default)
        } else {
            child.list_metadata(what, &path).await
        };
        let page = match page {
            Err(Error::Unavailable(_)) if size > PAGE_SIZES[1] => {
                size = PAGE_SIZES[1];
                continue;
            }
            // The kind's CRD has just been deleted.
            Err(Error::Refused(404, _)) => Some(Value::Null),
            page => none_if_refused(page)?,
        };
        let Some(page) = page.filter(|page| objects.len() + items(&page["items"]).count() <= MAX_TRACKED) else {
            break;
        };
        objects.extend(items(&page["items"]).map(&convert));
        token = page["metadata"]["continue"].as_str().unwrap_or_default().to_owned();
        if token.is_empty() {
            return Ok(Some(objects));
        }
    }
    Ok(None)
}
