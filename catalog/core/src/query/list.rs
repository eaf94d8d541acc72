//! The options of a list request, from its URL parameters.

use super::error::QueryError;
use super::kinds::parse_group_resource;
use super::limits::{SENIORITY_MAX, check_size};
use super::model::{Column, Order, Owner, OwnerId, Query, Start, Waiting};
use super::parameters::Parameters;
use super::selector::parse_fields;
use super::time::{At, parse_time};
use super::token::{parse_start, split_token};

const COLUMNS: [(&str, Column); 9] = [
    ("cluster", Column::Cluster),
    ("namespace", Column::Namespace),
    ("name", Column::Name),
    ("group", Column::Group),
    ("resource", Column::Resource),
    ("kind", Column::Kind),
    ("created_at", Column::CreatedAt),
    ("synced_at", Column::SyncedAt),
    ("resource_version", Column::ResourceVersion),
];

/// A parsed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListOptions {
    /// The rows to select. It has no resources yet, and its clusters can still be aliases.
    pub query: Query,
    /// Maximum number of rows to return.
    pub limit: Option<u64>,
    /// The first row to return.
    pub start: Start,
    /// The position in the change log at which the list's first page was read.
    pub position: Option<i64>,
    /// Whether a truncated list has a `continue` token.
    pub with_continue: bool,
    /// Whether a truncated list has a `remainingItemCount`.
    pub with_remaining_count: bool,
    /// Whether objects carry their events in an annotation.
    pub inject_events: bool,
    /// Whether only metadata is returned.
    pub only_metadata: bool,
    /// Whether all retained versions of a named object are returned.
    pub versions: bool,
    /// The version of a named object to return.
    pub at: Option<At>,
}

/// Parses decoded URL parameters. Unknown ones are ignored, and the first of repeated ones counts, as in Kubernetes.
pub fn parse_list(url: &[(String, String)]) -> Result<ListOptions, QueryError> {
    let url_parameters = Parameters::new(url)?;
    let options = ListOptions {
        limit: url_parameters.limit()?,
        start: url_parameters.text("continue")?.map(parse_start).transpose()?.unwrap_or_default(),
        position: url_parameters.text("continue")?.and_then(|token| split_token(token).1),
        with_continue: url_parameters.flag("withContinue")?.unwrap_or(true),
        with_remaining_count: url_parameters.flag("withRemainingCount")?.unwrap_or(false),
        inject_events: url_parameters.flag("injectEvents")?.unwrap_or(false),
        only_metadata: url_parameters.flag("onlyMetadata")?.unwrap_or(false),
        versions: url_parameters.flag("versions")?.unwrap_or(false),
        at: url_parameters.text("at")?.map(|text| At::parse(text, parse_time)).transpose()?,
        query: query(url_parameters)?,
    };
    if options.versions && options.at.is_some() {
        return Err(QueryError::Invalid("use either versions or at".to_owned()));
    }
    Ok(options)
}

impl ListOptions {
    /// Refuses a search by owner unless the request selects exactly one cluster.
    pub fn check_owner(&self, selected_clusters: usize) -> Result<(), QueryError> {
        if self.query.owner.is_some() && selected_clusters != 1 {
            Err(QueryError::Invalid("a search by owner needs exactly one cluster".to_owned()))
        } else {
            Ok(())
        }
    }

    /// Refuses the options that only a named object takes.
    pub fn check_list(&self) -> Result<(), QueryError> {
        let refuse =
            |name| Err(QueryError::Invalid(format!("{name} needs the name of an object; lists do not take it")));
        match (self.at, self.versions) {
            (Some(_), _) => refuse("at"),
            (None, true) => refuse("versions"),
            (None, false) => Ok(()),
        }
    }
}

fn query(given: Parameters<'_>) -> Result<Query, QueryError> {
    let query = Query {
        clusters: given.list("clusters")?,
        namespaces: given.list("namespaces")?,
        names: given.list("names")?,
        fields: parse_fields(given.text("fieldSelector")?.unwrap_or_default())?,
        owner: owner(&given)?,
        since_ms: given.text("since")?.map(parse_time).transpose()?,
        before_ms: given.text("before")?.map(parse_time).transpose()?,
        waiting: if given.flag("waiting")? == Some(true) { Waiting::Only } else { Waiting::Exclude },
        removed: given.flag("removed")?.unwrap_or(false),
        order: order(&given.list("orderby")?)?,
        name_contains: given.name_contains,
        labels: given.labels,
        ..Query::default()
    };
    if query.since_ms.zip(query.before_ms).is_some_and(|(since, before)| since > before) {
        return Err(QueryError::Invalid("since must not be later than before".to_owned()));
    }
    query.check_limits()?;
    Ok(query)
}

fn owner(given: &Parameters<'_>) -> Result<Option<Owner>, QueryError> {
    let resource = given.text("ownerGR")?.map(parse_group_resource);
    let id = match (given.text("ownerUID")?, given.text("ownerName")?) {
        (Some(uid), _) => OwnerId::Uid(uid.to_owned()),
        (None, Some(name)) => OwnerId::Name { name: name.to_owned(), resource },
        // Clusterpedia's Go client omits an empty owner, but still sends its resource and seniority.
        (None, None) => return Ok(None),
    };
    let seniority = given.number("ownerSeniority")?.unwrap_or(0);
    check_size("ownerSeniority", usize::try_from(seniority).unwrap_or(usize::MAX), SENIORITY_MAX.into())?;
    let seniority = seniority as u8;
    Ok(Some(Owner { id, seniority: seniority..=seniority }))
}

fn order(keys: &[String]) -> Result<Vec<Order>, QueryError> {
    let mut order: Vec<Order> = Vec::new();
    for key in keys {
        let without_suffix = key.strip_suffix(" desc").or_else(|| key.strip_suffix("_desc"));
        let name = without_suffix.unwrap_or(key).trim_end();
        let Some(&(_, column)) = COLUMNS.iter().find(|(known, _)| *known == name) else {
            let reason = format!("use one of {}, optionally with desc", COLUMNS.map(|(known, _)| known).join(", "));
            return Err(QueryError::invalid("orderby", key, &reason));
        };
        // A repeated column cannot change the order.
        if order.iter().all(|earlier| earlier.column != column) {
            order.push(Order { column, descending: without_suffix.is_some() });
        }
    }
    Ok(order)
}

#[cfg(test)]
mod tests;
