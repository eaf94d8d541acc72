//! Detects drift between an installed release and its HelmRelease. The digest label cannot detect it, because a manual
//! `helm upgrade` preserves labels.

use serde_json::{Value, json};

use crate::distribution::model::HelmReleaseSpec;

/// The fields of `spec` that differ from the installed chart's name and version, and the release's values.
pub fn release_drift(spec: &HelmReleaseSpec, chart: &str, version: &str, values: &Value) -> Vec<String> {
    let wanted_values = spec.overrides.as_ref().and_then(|raw| raw.parse()).unwrap_or_default();
    let checks = [
        ("spec.chart", spec.options.chart.rsplit('/').next() != Some(chart)),
        (
            "spec.version",
            exact_version(&spec.options.version).is_some_and(|wanted| Some(wanted) != exact_version(version)),
        ),
        ("spec.overrides", normalized(&wanted_values) != normalized(values)),
    ];
    checks.into_iter().filter(|(_, differs)| *differs).map(|(path, _)| path.to_owned()).collect()
}

/// A version without its prefix and build metadata, or `None` for a range.
pub fn exact_version(version: &str) -> Option<&str> {
    let version = version.trim().trim_start_matches(['=', 'v']).split('+').next()?;
    let numbers = Vec::from_iter(version.split('-').next()?.split('.'));
    let is_exact = numbers.len() == 3 && numbers.iter().all(|number| number.parse::<u64>().is_ok());
    (is_exact && !version.contains([' ', ',', '|'])).then_some(version)
}

/// Values as Helm stores them: all numbers are floating-point, and it adds and drops empty tables.
fn normalized(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| (key.clone(), normalized(value)));
            let fields = serde_json::Map::from_iter(fields.filter(|(_, value)| !value.is_null()));
            if fields.is_empty() { Value::Null } else { fields.into() }
        }
        Value::Array(items) => items.iter().map(normalized).collect(),
        Value::Number(number) => json!(number.as_f64()),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::distribution::model::Raw;

    #[test]
    fn release_drifts_if_pinned_version_or_values_differ() {
        let drift = |wanted: &str, installed: &str, values: Value| {
            let mut spec = HelmReleaseSpec { overrides: Some(Raw::of(&json!({"count": 2}))), ..Default::default() };
            spec.options.chart = "team/web".into();
            spec.options.version = wanted.into();
            release_drift(&spec, "web", installed, &values)
        };
        for wanted in ["", "1.x", "^1.0.0", "1.2", "1.0.0 - 2.0.0", "1.2.3", "=v1.2.3"] {
            assert_eq!(
                drift(wanted, "v1.2.3+build", json!({"count": 2.0, "sub": {"global": {}}})),
                [""; 0],
                "{wanted}"
            );
        }
        assert_eq!(drift("2.0.0", "1.0.0", json!({"count": 2})), ["spec.version"]);
        assert_eq!(drift("2.0.0", "2.0.0-rc.1", json!({"count": 2, "tls": false})), ["spec.version", "spec.overrides"]);
    }
}
