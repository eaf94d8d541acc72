//! Makes a query select its rows, and test their fields, in the requested versions.

use super::error::{QueryError, excerpt};
use super::model::{FieldPath, PathStep, Query, Requirement};
use crate::decode::EVENT_FIELDS;
use crate::kind::GroupResource;
use crate::row::Row;
use crate::version::{EVENTS_GROUP, View};

impl Query {
    /// Sets the views, and moves the requirements that cannot be tested on stored objects to `converted_fields`.
    pub fn set_views(&mut self, mut views: Vec<View>) -> Result<(), QueryError> {
        views.retain(|view| self.resources.contains(&view.resource));
        let is_events = self.resources == [GroupResource::new("", "events")];
        let is_renamed = is_events && views.iter().any(|view| view.group == EVENTS_GROUP);
        for mut field in std::mem::take(&mut self.fields) {
            let path = leading_names(&field.key);
            let is_converted = match path.as_slice() {
                // Rename the field in the selector instead of converting the objects, so that the database can use its
                // indexes.
                [name, ..] if is_renamed && *name != "apiVersion" => {
                    field.key.0[0] = PathStep::Key(core_name(name)?);
                    false
                }
                _ => views.iter().any(|view| view.can_change(&path)),
            };
            if is_converted { &mut self.converted_fields } else { &mut self.fields }.push(field);
        }
        self.views = views;
        Ok(())
    }

    /// The view of a row's resource.
    pub fn view_of(&self, row: &Row) -> Option<&View> {
        self.views.iter().find(|view| view.resource == row.resource)
    }

    /// Whether a requirement tests a field outside the metadata.
    pub fn tests_content(&self) -> bool {
        self.fields.iter().chain(&self.converted_fields).any(|field| !is_metadata(field))
    }

    /// This query without the requirements that depend on an object's version.
    pub fn without_content(&self) -> Query {
        let fields = self.fields.iter().filter(|field| is_metadata(field)).cloned().collect();
        Query { fields, converted_fields: Vec::new(), ..self.clone() }
    }
}

fn is_metadata(field: &Requirement<FieldPath>) -> bool {
    leading_names(&field.key).first() == Some(&"metadata")
}

fn leading_names(path: &FieldPath) -> Vec<&str> {
    path.0.iter().map_while(|step| if let PathStep::Key(name) = step { Some(name.as_str()) } else { None }).collect()
}

/// The name in a core Event of a field of `events.k8s.io`.
fn core_name(name: &str) -> Result<String, QueryError> {
    match EVENT_FIELDS.into_iter().find(|(own, core)| name == *own || name == *core) {
        Some((own, core)) if name == core => {
            Err(QueryError::Invalid(format!("the events of {EVENTS_GROUP} have no field {}; use {own}", excerpt(name))))
        }
        found => Ok(found.map_or(name, |(_, core)| core).to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decode::stored_resource;
    use crate::query::parse_fields;

    fn split(group: &str, plural: &str, selector: &str) -> Result<Query, QueryError> {
        let resource = stored_resource(group, plural);
        let view = View::new(&resource, group, "v1", &[]);
        let mut query = Query { resources: vec![resource], fields: parse_fields(selector)?, ..Query::default() };
        query.set_views(vec![view]).map(|()| query)
    }

    #[test]
    fn selectors_on_unconverted_fields_are_pushed_down_to_database() {
        for (group, plural, selector, stored, converted) in [
            (EVENTS_GROUP, "events", "regarding.name=a,apiVersion=b", "involvedObject.name=a", "apiVersion=b"),
            ("", "events", "source=a,source.host=b", "source=a,source.host=b", ""),
            (
                "autoscaling",
                "horizontalpodautoscalers",
                "metadata.name=a,spec.metrics",
                "metadata.name=a",
                "spec.metrics",
            ),
            ("apps", "deployments", "spec.replicas=1", "spec.replicas=1", ""),
        ] {
            let query = split(group, plural, selector).unwrap();
            assert_eq!([query.fields, query.converted_fields], [stored, converted].map(|it| parse_fields(it).unwrap()));
        }
        assert!(split(EVENTS_GROUP, "events", "message=a").unwrap_err().to_string().ends_with("use note"));
    }
}
