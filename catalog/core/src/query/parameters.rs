//! The two forms of a search parameter: in the URL, and as a requirement of the label selector.

use std::collections::BTreeMap;

use super::error::QueryError;
use super::limits::check_text;
use super::model::{Operator, Requirement};
use super::selector::{check_label, parse_unchecked_labels};

const FUZZY_NAME: &str = "internalstorage.clusterpedia.io/fuzzy-name";
const PREFIXES: [&str; 3] = ["search.clusterpedia.io/", "search.etcd-sync.io/", "internalstorage.clusterpedia.io/"];

/// Each search label with its URL parameter.
const LABELS: [(&str, &str); 20] = [
    ("search.clusterpedia.io/names", "names"),
    ("search.clusterpedia.io/clusters", "clusters"),
    ("search.clusterpedia.io/namespaces", "namespaces"),
    ("search.clusterpedia.io/orderby", "orderby"),
    ("search.clusterpedia.io/owner-uid", "ownerUID"),
    ("search.clusterpedia.io/owner-name", "ownerName"),
    ("search.clusterpedia.io/owner-gr", "ownerGR"),
    ("search.clusterpedia.io/owner-seniority", "ownerSeniority"),
    ("search.clusterpedia.io/since", "since"),
    ("search.clusterpedia.io/before", "before"),
    ("search.clusterpedia.io/limit", "limit"),
    ("search.clusterpedia.io/size", "limit"),
    ("search.clusterpedia.io/offset", "continue"),
    ("search.clusterpedia.io/with-continue", "withContinue"),
    ("search.clusterpedia.io/with-remaining-count", "withRemainingCount"),
    ("search.clusterpedia.io/inject-events", "injectEvents"),
    ("search.etcd-sync.io/removed", "removed"),
    ("search.etcd-sync.io/versions", "versions"),
    ("search.etcd-sync.io/at", "at"),
    ("search.etcd-sync.io/waiting", "waiting"),
];

/// The parameters of a request, by their names in the URL.
pub(super) struct Parameters<'a> {
    url: &'a [(String, String)],
    from_labels: BTreeMap<&'static str, Vec<String>>,
    /// The requirements on the objects' own labels.
    pub labels: Vec<Requirement<String>>,
    /// The values of the label `fuzzy-name`.
    pub name_contains: Vec<String>,
}

impl<'a> Parameters<'a> {
    pub fn new(url: &'a [(String, String)]) -> Result<Parameters<'a>, QueryError> {
        if url.iter().any(|(name, value)| name.starts_with("whereSQL") && !value.is_empty()) {
            return Err(QueryError::Sql);
        }
        let mut parameters =
            Parameters { url, from_labels: BTreeMap::new(), labels: Vec::new(), name_contains: Vec::new() };
        for requirement in parse_unchecked_labels(parameters.in_url("labelSelector")?.unwrap_or_default())? {
            parameters.add(requirement)?;
        }
        Ok(parameters)
    }

    /// The values of a parameter that takes a list.
    pub fn list(&self, name: &str) -> Result<Vec<String>, QueryError> {
        Ok(match self.in_url(name)? {
            Some(text) => text.split(',').map(|value| value.trim().to_owned()).collect(),
            None => self.from_labels.get(name).cloned().unwrap_or_default(),
        })
    }

    /// The value of a parameter that takes one. An empty value counts as none.
    pub fn text(&self, name: &str) -> Result<Option<&str>, QueryError> {
        match (self.in_url(name)?, self.from_labels.get(name).map(Vec::as_slice)) {
            (Some(text), _) => Ok(Some(text)),
            (None, None) => Ok(None),
            (None, Some([value])) => Ok(Some(value.as_str()).filter(|value| !value.is_empty())),
            (None, Some(_)) => Err(QueryError::Invalid(format!("the search label for {name} takes only one value"))),
        }
    }

    pub fn flag(&self, name: &str) -> Result<Option<bool>, QueryError> {
        match self.text(name)? {
            // Kubernetes reads a parameter without a value as true.
            None => Ok(self.url.iter().any(|(given, _)| given == name).then_some(true)),
            Some(text) if text == "1" || text.eq_ignore_ascii_case("true") => Ok(Some(true)),
            Some(text) if text == "0" || text.eq_ignore_ascii_case("false") => Ok(Some(false)),
            Some(text) => Err(QueryError::invalid(name, text, "use true or false")),
        }
    }

    /// A number that fits into the databases' signed integers.
    pub fn number(&self, name: &str) -> Result<Option<u64>, QueryError> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let number = text.parse::<i64>().ok().and_then(|number| u64::try_from(number).ok());
        number.map(Some).ok_or_else(|| QueryError::invalid(name, text, "use a whole number that is not negative"))
    }

    /// The parameter `limit`. As in Kubernetes, 0 and negative numbers mean no limit.
    pub fn limit(&self) -> Result<Option<u64>, QueryError> {
        match self.text("limit")?.map(str::parse::<i64>) {
            Some(Ok(..=0)) => Ok(None),
            _ => self.number("limit"),
        }
    }

    fn in_url(&self, name: &str) -> Result<Option<&'a str>, QueryError> {
        let Some((_, text)) = self.url.iter().find(|(given, _)| given == name) else { return Ok(None) };
        check_text(name, text)?;
        Ok(Some(text.trim()).filter(|text| !text.is_empty()))
    }

    /// Stores a requirement as either a label filter or a search parameter. Search parameters hold names and times, so
    /// their values are not validated as label values.
    fn add(&mut self, requirement: Requirement<String>) -> Result<(), QueryError> {
        if !PREFIXES.iter().any(|prefix| requirement.key.starts_with(prefix)) {
            check_label(&requirement)?;
            self.labels.push(requirement);
            return Ok(());
        }
        let invalid = |reason| Err(QueryError::invalid("search label", &requirement.key, reason));
        let Operator::In(mut values) = requirement.operator else { return invalid("use = or in") };
        // Remove duplicates, because Clusterpedia's Go client repeats a value for each call of its builder.
        values.dedup();
        if requirement.key == FUZZY_NAME {
            self.name_contains.extend(values);
            return Ok(());
        }
        let Some((_, name)) = LABELS.iter().find(|(label, _)| *label == requirement.key) else {
            return invalid("no search parameter has this name");
        };
        if *self.from_labels.entry(name).or_insert_with(|| values.clone()) == values {
            Ok(())
        } else {
            invalid("it occurs twice; write several values as in (a,b)")
        }
    }
}
