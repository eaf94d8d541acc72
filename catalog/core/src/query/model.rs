//! A search, independent of SQL and of URLs.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::kind::GroupResource;
use crate::row::Position;
use crate::version::View;

/// The rows to select. All conditions must hold, and an empty list is no condition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// Any of these resources.
    pub resources: Vec<GroupResource>,
    /// Any of these clusters, by name and never by alias.
    pub clusters: Vec<String>,
    /// Any of these namespaces.
    pub namespaces: Vec<String>,
    /// Any of these names.
    pub names: Vec<String>,
    /// Substrings that the name must all contain.
    pub name_contains: Vec<String>,
    /// Requirements on labels.
    pub labels: Vec<Requirement<String>>,
    /// Requirements on fields.
    pub fields: Vec<Requirement<FieldPath>>,
    /// Requirements on fields of which one must hold.
    pub any_field: Vec<Requirement<FieldPath>>,
    /// Requirements on fields of the objects as `views` converts them. The database cannot test these.
    pub converted_fields: Vec<Requirement<FieldPath>>,
    /// The requested API versions. Resources without a view are returned in their stored versions.
    pub views: Vec<View>,
    /// Selects only descendants of this owner.
    pub owner: Option<Owner>,
    /// Created at or after this time, in Unix milliseconds.
    pub since_ms: Option<i64>,
    /// Created before this time, in Unix milliseconds.
    pub before_ms: Option<i64>,
    /// Written after this position; with `removed`, deleted after it.
    pub changed_after: Option<Position>,
    /// Filter for objects that await promotion.
    pub waiting: Waiting,
    /// Selects the last versions of deleted objects instead of current objects.
    pub removed: bool,
    /// The first sort keys. Namespace, name, cluster and a unique column follow them.
    pub order: Vec<Order>,
}

impl Query {
    /// Selects one object.
    pub fn object(cluster: &str, resource: GroupResource, namespace: &str, name: &str) -> Query {
        let [clusters, namespaces, names] = [cluster, namespace, name].map(|text| vec![text.to_owned()]);
        Query { resources: vec![resource], clusters, namespaces, names, ..Query::default() }
    }
}

/// A condition on a label or a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirement<K> {
    /// The label's name or the field's path.
    pub key: K,
    /// The test. A path through a list passes a positive test if any element does, and a negative test is its negation.
    pub operator: Operator,
}

/// A test of a value. Numbers and booleans are compared by their JSON text, and null counts as absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operator {
    /// The value is one of these (`=`, `==`, `in`). An absent field, unlike an absent label, equals the empty string.
    In(Vec<String>),
    /// The negation of `In` (`!=`, `notin`).
    NotIn(Vec<String>),
    /// The value is present.
    Exists,
    /// The value is absent.
    DoesNotExist,
    /// The value is a greater integer.
    GreaterThan(i64),
    /// The value is a smaller integer.
    LessThan(i64),
    /// The value contains this text.
    Contains(String),
}

/// The path to a field of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldPath(pub Vec<PathStep>);

/// One step of a [`FieldPath`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathStep {
    /// A member of an object.
    Key(String),
    /// One element of a list.
    Index(u32),
    /// Every element of a list.
    Each,
}

/// A controller, whose descendants in its own cluster are selected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The controller.
    pub id: OwnerId,
    /// The accepted distances: 0 selects its children, and 1 its grandchildren.
    pub seniority: RangeInclusive<u8>,
}

/// The identification of an [`Owner`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerId {
    /// The owner's UID.
    Uid(String),
    /// The owner's name. The owner is in one of the query's namespaces, or cluster-scoped.
    Name {
        name: String,
        /// The resource, or any.
        resource: Option<GroupResource>,
    },
}

/// Whether a query selects objects that await promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Waiting {
    #[default]
    Exclude,
    Include,
    Only,
}

/// A sort key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Order {
    pub column: Column,
    /// Whether greater values come first.
    pub descending: bool,
}

/// A column to sort by. Text is compared by its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Column {
    /// The cluster's name.
    Cluster,
    Namespace,
    Name,
    /// The API group.
    Group,
    /// The resource's plural name.
    Resource,
    Kind,
    /// The creation time.
    CreatedAt,
    /// The time of the catalog's last write.
    SyncedAt,
    /// The `resourceVersion`, as a number.
    ResourceVersion,
}

/// The first row of a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// The query's first row.
    #[default]
    First,
    /// Skips this many rows.
    Offset(u64),
    /// The row after the previous page.
    After(Cursor),
}

/// The sort key of a page's last row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor(pub Vec<SortValue>);

/// One column of a [`Cursor`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SortValue {
    /// A number or a time.
    Integer(i64),
    Text(String),
}
