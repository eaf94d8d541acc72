//! Builds database rows from parsed objects. An unusable object gets a flagged row, which holds only metadata.

use common_object::definition::version_name;
use serde::Deserialize;

use crate::row::{CLUSTER_ANNOTATION, Flag, Json, NewRow, Row};
use common_decode::json;
use common_decode::kinds::built_in;
use common_decode::mark::add_marks;
use common_decode::node::{DecodeError, Node, storable};
use common_decode::time::{format_time, parse_time};
use common_decode::write::to_json;

/// Builds a flagged row, whose object is reduced to its metadata and an annotation with `reason`.
///
/// The result is small, and has only short strings without NUL characters. The key is not changed.
pub fn flagged(cluster: &str, row: &Row, flag: Flag, reason: &str) -> NewRow {
    let object = json::parse(row.object.0.as_bytes(), 1).unwrap_or_else(|_| from_columns(row));
    build_flagged_row(cluster, Row { object: Json::default(), ..row.clone() }, &object, flag, reason)
}

/// Completes a row with its object. `row` has the key, the resource, the names and the revisions.
pub(super) fn complete<'a>(cluster: &'a str, mut row: Row, mut object: Node<'a>, size_hint: usize) -> NewRow {
    if let Some(metadata) = object.get_mut("metadata") {
        add_revision_and_cluster(metadata, cluster, row.revision);
    }
    match to_json(&object, size_hint) {
        Ok(json) => {
            row.object = Json(json);
            fill_metadata_columns(row, &object)
        }
        Err(problem) => build_flagged_row(cluster, row, &object, flag_of(problem), &problem.to_string()),
    }
}

/// Builds a flagged row from the usable metadata of a redacted object, which may be null.
pub(super) fn build_flagged_row(cluster: &str, mut row: Row, object: &Node<'_>, flag: Flag, reason: &str) -> NewRow {
    for text in [&mut row.resource.group, &mut row.resource.resource, &mut row.namespace, &mut row.name] {
        *text = sanitize_text(text);
    }
    let built_in_kind = built_in(&row.resource);
    let version = short_string(object.get("apiVersion"))
        .map(version_name)
        .or(built_in_kind.map(|kind| kind.versions[0].as_str()));
    let version = sanitize_text(version.unwrap_or(&row.version));
    let kind = sanitize_text(
        short_string(object.get("kind")).or(built_in_kind.map(|kind| kind.kind.as_str())).unwrap_or(&row.kind),
    );
    let api_version = match row.resource.group.as_str() {
        group if group.is_empty() || version.is_empty() => version,
        group => format!("{group}/{version}"),
    };

    let old = object.get("metadata");
    let cluster = sanitize_text(cluster);
    let names = [("name", &row.name), ("namespace", &row.namespace)];
    let mut metadata = Node::object(non_empty_members(names).map(|(key, name)| (key, Node::owned(name.clone()))));
    for key in ["uid", "creationTimestamp", "deletionTimestamp"] {
        if let Some(text) = short_string(old.get(key)).filter(|text| !text.is_empty()) {
            metadata.set(key, Node::text(text));
        }
    }
    let labels = old.get("labels").members().iter();
    let labels = labels
        .filter_map(|(key, value)| Some((storable(key).filter(|key| key.len() <= MAX_TEXT)?, short_string(value)?)));
    let labels = Node::object(labels.take(MAX_ENTRIES).map(|(key, value)| (key, Node::text(value))));
    if !labels.members().is_empty() {
        metadata.set("labels", labels);
    }
    let owners: Vec<_> = old.get("ownerReferences").items().iter().take(MAX_ENTRIES).map(owner).collect();
    if !owners.is_empty() {
        metadata.set("ownerReferences", Node::List(owners));
    }
    let annotation = format!("catalog.etcd-sync.io/{}", flag.name());
    metadata.set("annotations", Node::object([(annotation.as_str(), Node::owned(sanitize_text(reason)))]));
    add_revision_and_cluster(&mut metadata, &cluster, row.revision);

    let mut object = Node::object(
        non_empty_members([("kind", &kind), ("apiVersion", &api_version)]).map(|(key, text)| (key, Node::text(text))),
    );
    object.set("metadata", metadata);
    add_marks(&mut object, &row.resource);
    row.object = Json(to_json(&object, 0).expect("a few short and valid strings are within the limits"));
    row.flag = Some(flag);
    fill_metadata_columns(row, &object)
}

/// The identity of a JSON object that cannot be read as a whole; null if that is unreadable too.
pub(super) fn identity(json: &[u8]) -> Node<'static> {
    #[derive(Deserialize)]
    struct Object {
        metadata: Metadata,
    }
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Metadata {
        name: String,
        namespace: String,
        uid: String,
        resource_version: String,
    }
    let Ok(Object { metadata }) = serde_json::from_slice(json) else { return Node::Null };
    let Metadata { name, namespace, uid, resource_version } = metadata;
    let texts = [("name", name), ("namespace", namespace), ("uid", uid), ("resourceVersion", resource_version)];
    Node::object([("metadata", Node::object(texts.map(|(key, text)| (key, Node::owned(text)))))])
}

pub(super) fn flag_of(problem: DecodeError) -> Flag {
    match problem {
        DecodeError::UnknownEncoding
        | DecodeError::Malformed(_)
        | DecodeError::NotAnObject
        | DecodeError::UnknownKind => Flag::Undecodable,
        DecodeError::TooLarge(_)
        | DecodeError::TooDeep(_)
        | DecodeError::TooManyValues
        | DecodeError::InvalidText
        | DecodeError::Nul => Flag::CannotBeStored,
    }
}

/// The longest string in a flagged row, in bytes. Valid names, labels and UIDs are shorter.
const MAX_TEXT: usize = 512;

/// Maximum number of labels, and of owners, in a flagged row.
const MAX_ENTRIES: usize = 100;

/// Reconstructs an object's metadata from the row's columns.
fn from_columns(row: &Row) -> Node<'_> {
    let time = |ms: Option<i64>| ms.and_then(|ms| format_time(ms / 1_000, None)).map(Node::owned).unwrap_or_default();
    let owner = Node::object([("uid", Node::text(&row.owner_uid)), ("controller", Node::Bool(true))]);
    let metadata = Node::object([
        ("uid", Node::text(&row.uid)),
        ("creationTimestamp", time(Some(row.created_ms).filter(|ms| *ms != 0))),
        ("deletionTimestamp", time(row.deleted_ms)),
        ("ownerReferences", Node::List(if row.owner_uid.is_empty() { Vec::new() } else { vec![owner] })),
    ]);
    Node::object([("metadata", metadata)])
}

/// Adds the `resourceVersion` and the cluster's name.
fn add_revision_and_cluster<'a>(metadata: &mut Node<'a>, cluster: &'a str, revision: i64) {
    if revision > 0 {
        metadata.take("resourceVersion");
        let uid = metadata.members().iter().position(|(key, _)| **key == *b"uid");
        metadata.insert(uid.map_or(usize::MAX, |uid| uid + 1), "resourceVersion", Node::owned(revision.to_string()));
    }
    match metadata.get_mut("annotations") {
        Some(annotations) => {
            annotations.take(CLUSTER_ANNOTATION);
            let position = annotations.members().partition_point(|(key, _)| **key < *CLUSTER_ANNOTATION.as_bytes());
            annotations.insert(position, CLUSTER_ANNOTATION, Node::text(cluster));
        }
        None => metadata.set("annotations", Node::object([(CLUSTER_ANNOTATION, Node::text(cluster))])),
    }
}

/// Fills the columns that come from the object.
fn fill_metadata_columns(mut row: Row, object: &Node<'_>) -> NewRow {
    let metadata = object.get("metadata");
    let controller = metadata.get("ownerReferences").items().iter().find(|owner| owner.get("controller").is_true());
    row.version = version_name(object.get("apiVersion").str()).to_owned();
    row.kind = object.get("kind").str().to_owned();
    row.uid = metadata.get("uid").str().to_owned();
    row.owner_uid = controller.map_or("", |owner| owner.get("uid").str()).to_owned();
    row.created_ms = metadata.get("creationTimestamp").as_str().and_then(parse_time).unwrap_or(0);
    row.deleted_ms = metadata.get("deletionTimestamp").as_str().and_then(parse_time);
    let labels = metadata.get("labels").members().iter();
    let labels = labels.filter_map(|(key, value)| Some((storable(key)?.to_owned(), value.as_str()?.to_owned())));
    NewRow { row, labels: labels.collect() }
}

fn owner<'n>(reference: &'n Node<'_>) -> Node<'n> {
    let text = |key| Some((key, Node::text(short_string(reference.get(key))?)));
    let controller = reference.get("controller").is_true().then_some(("controller", Node::Bool(true)));
    Node::object(["apiVersion", "kind", "name", "uid"].into_iter().filter_map(text).chain(controller))
}

/// The members that are not empty.
fn non_empty_members<'t>(members: [(&'static str, &'t String); 2]) -> impl Iterator<Item = (&'static str, &'t String)> {
    members.into_iter().filter(|(_, text)| !text.is_empty())
}

/// The text of a string that a flagged row can keep unchanged.
fn short_string<'n>(node: &'n Node<'_>) -> Option<&'n str> {
    node.as_str().filter(|text| text.len() <= MAX_TEXT)
}

/// Replaces NUL characters, and shortens the text to [`MAX_TEXT`].
fn sanitize_text(text: &str) -> String {
    let mut text = text.replace('\0', "\u{fffd}");
    text.truncate(text.floor_char_boundary(MAX_TEXT));
    text
}
