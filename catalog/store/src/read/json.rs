//! Conditions on the labels and fields of the row `r`, which read its JSON.

use etcd_sync_catalog_core::query::{FieldPath, Operator, PathStep, Requirement, SelectableField};

use crate::database::{Engine, Parameters};

/// The condition of a label requirement.
pub(super) fn label<'a>(label: &'a Requirement<String>, parameters: &mut Parameters<'a>) -> String {
    let name = match parameters.engine {
        Engine::Sqlite => parameters.bind(format!("${}", sqlite_member(&label.key))),
        Engine::Postgres => parameters.bind(&label.key),
    };
    let text = format!("(r.labels ->> {name})");
    apply_negation(&label.operator, unnegated_condition(&text, &label.operator, parameters))
}

/// The condition of a field requirement.
pub(super) fn field<'a>(field: &'a Requirement<FieldPath>, parameters: &mut Parameters<'a>) -> String {
    let mut condition = path_condition(field, parameters);
    for selectable in SelectableField::compared_by(field) {
        let group = parameters.bind(&selectable.resource.group);
        let resource = parameters.bind(&selectable.resource.resource);
        let text = selectable_text(selectable, parameters);
        let comparison = unnegated_condition(&text, &field.operator, parameters);
        let applies = format!("r.\"group\" = {group} AND r.resource = {resource} AND r.flag IS NULL");
        condition = format!("(CASE WHEN {applies} THEN {comparison} ELSE {condition} END)");
    }
    apply_negation(&field.operator, condition)
}

/// The condition that one of the field requirements holds.
pub(super) fn any_field<'a>(fields: &'a [Requirement<FieldPath>], parameters: &mut Parameters<'a>) -> String {
    let any = Vec::from_iter(fields.iter().map(|one| field(one, parameters))).join(" OR ");
    match common_substring(fields).filter(|_| parameters.engine == Engine::Sqlite) {
        // SQLite parses the object again for each list in the paths, so search its text first.
        Some(part) => format!("{} AND ({any})", contains("r.object", part, parameters)),
        None => format!("({any})"),
    }
}

/// The text that all requirements search for, if it must then occur literally in the stored JSON.
fn common_substring(fields: &[Requirement<FieldPath>]) -> Option<&str> {
    let operator = &fields.first()?.operator;
    let Operator::Contains(part) = operator else { return None };
    let is_shared =
        fields.iter().all(|one| one.operator == *operator && SelectableField::compared_by(one).count() == 0);
    let is_literal = part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:/@".contains(&byte));
    (is_shared && is_literal).then_some(part.as_str())
}

/// The value that an API server gives a field, as a text that is never null.
fn selectable_text<'a>(field: &'a SelectableField, parameters: &mut Parameters<'a>) -> String {
    let mut text = parameters.bind(field.default);
    for source in field.sources.iter().rev() {
        text = format!("coalesce(nullif({}, ''), {text})", json_path(source, parameters).text);
    }
    text
}

/// The unnegated condition on the JSON at a requirement's path.
fn path_condition<'a>(field: &'a Requirement<FieldPath>, parameters: &mut Parameters<'a>) -> String {
    let JsonPathSql { lists, guards, kind, text } = json_path(&field.key, parameters);
    let any = |test: String| {
        if lists.is_empty() {
            test
        } else {
            // `= TRUE` keeps the query planner from turning the subquery into a join. SQLite allows only 64 tables in a
            // join.
            format!("EXISTS (SELECT 1 FROM {} WHERE {guards}{test}) = TRUE", lists.join(" CROSS JOIN "))
        }
    };
    let exists = any(format!("{kind} <> 'null'"));
    match &field.operator {
        Operator::Exists | Operator::DoesNotExist => exists,
        // Kubernetes compares an absent field as the empty string.
        Operator::In(values) | Operator::NotIn(values) if values.iter().any(String::is_empty) => {
            format!("({} OR ({exists}) IS NOT TRUE)", any(parameters.one_of(&text, values)))
        }
        operator => any(unnegated_condition(&text, operator, parameters)),
    }
}

/// Builds the SQL condition for an operator on a nullable text expression. The caller negates it for `NotIn` and
/// `DoesNotExist`.
pub(super) fn unnegated_condition<'a>(text: &str, operator: &'a Operator, parameters: &mut Parameters<'a>) -> String {
    match operator {
        Operator::In(values) | Operator::NotIn(values) => parameters.one_of(text, values),
        Operator::Exists | Operator::DoesNotExist => format!("{text} IS NOT NULL"),
        Operator::GreaterThan(bound) => format!("{} > {}", integer(text, parameters.engine), parameters.bind(*bound)),
        Operator::LessThan(bound) => format!("{} < {}", integer(text, parameters.engine), parameters.bind(*bound)),
        Operator::Contains(part) => contains(text, part, parameters),
    }
}

/// The condition that a text contains another, in the same letter case.
pub(super) fn contains<'a>(text: &str, part: &'a str, parameters: &mut Parameters<'a>) -> String {
    match parameters.engine {
        Engine::Sqlite => format!("instr({text}, {}) > 0", parameters.bind(part)),
        // Use `LIKE`, because other substring functions cannot use the trigram index.
        Engine::Postgres => {
            let escaped = part.replace('\\', "\\\\").replace('%', "\\%").replace('_', "\\_");
            format!("{text} LIKE {}", parameters.bind(format!("%{escaped}%")))
        }
    }
}

pub(super) fn is_negative(operator: &Operator) -> bool {
    matches!(operator, Operator::NotIn(_) | Operator::DoesNotExist)
}

/// SQL fragments that access the JSON values at a field path.
struct JsonPathSql {
    /// The elements of the lists on the path, as tables.
    lists: Vec<String>,
    /// Conditions on those tables, each followed by `AND`.
    guards: String,
    /// The name of a value's JSON type; null if the value is absent.
    kind: String,
    /// The text of a string, a number or a boolean; otherwise null.
    text: String,
}

fn json_path<'a>(path: &'a FieldPath, parameters: &mut Parameters<'a>) -> JsonPathSql {
    match parameters.engine {
        Engine::Sqlite => sqlite_json_path(path, parameters),
        Engine::Postgres => postgres_json_path(path, parameters),
    }
}

fn sqlite_json_path(path: &FieldPath, parameters: &mut Parameters<'_>) -> JsonPathSql {
    let mut lists = Vec::new();
    let mut guards = String::new();
    let mut at = "'$'".to_owned();
    for (number, steps) in path.0.split(|step| *step == PathStep::Each).enumerate() {
        if number > 0 {
            lists.push(format!("json_each(r.object, {at}) AS e{number}"));
            // Accept only list elements, because `json_each` also visits the members of an object, and a scalar itself.
            guards += &format!("typeof(e{number}.key) = 'integer' AND ");
            at += &format!(" || '[' || abs(CAST(e{number}.key AS INTEGER) % 2147483647) || ']'");
        }
        let steps = steps.iter().map(|step| match step {
            PathStep::Key(key) => sqlite_member(key),
            PathStep::Index(index) => format!("[{index}]"),
            PathStep::Each => String::new(),
        });
        at += &format!(" || {}", parameters.bind(steps.collect::<String>()));
    }
    let kind = format!("json_type(r.object, {at})");
    let text = format!(
        "(CASE WHEN {kind} = 'text' THEN r.object ->> ({at}) \
        WHEN {kind} IN ('integer', 'real', 'true', 'false') THEN r.object -> ({at}) END)"
    );
    JsonPathSql { lists, guards, kind, text }
}

/// A step of an SQLite path, in which quotes, backslashes and control characters are JSON escapes.
fn sqlite_member(key: &str) -> String {
    let escape = |character: char| match character {
        '"' | '\\' | '\u{1}'..='\u{1f}' => format!("\\u{:04x}", u32::from(character)),
        _ => character.to_string(),
    };
    format!(".\"{}\"", key.chars().map(escape).collect::<String>())
}

fn postgres_json_path<'a>(path: &'a FieldPath, parameters: &mut Parameters<'a>) -> JsonPathSql {
    let mut lists = Vec::new();
    let mut value = "r.object".to_owned();
    for step in &path.0 {
        match step {
            PathStep::Key(key) => value += &format!(" -> {}", parameters.bind(key)),
            PathStep::Index(index) => {
                value += &format!(" -> {}::integer", parameters.bind(i64::from(*index).min(i32::MAX.into())));
            }
            PathStep::Each => {
                let name = format!("e{}", lists.len());
                let list = format!("CASE json_typeof({value}) WHEN 'array' THEN {value} END");
                lists.push(format!("json_array_elements({list}) AS {name}"));
                value = format!("{name}.value");
            }
        }
    }
    let kind = format!("json_typeof({value})");
    let text = format!("(CASE WHEN {kind} IN ('string', 'number', 'boolean') THEN {value} #>> '{{}}' END)");
    JsonPathSql { lists, guards: String::new(), kind, text }
}

/// A text as an integer of at most 18 digits; otherwise null.
fn integer(text: &str, engine: Engine) -> String {
    let is_integer = match engine {
        Engine::Sqlite => format!(
            "{text} GLOB '[-0-9]*' AND substr({text}, 2) NOT GLOB '*[^0-9]*' \
            AND length(ltrim({text}, '-')) BETWEEN 1 AND 18"
        ),
        Engine::Postgres => format!("{text} ~ '^-?[0123456789]{{1,18}}$'"),
    };
    format!("(CASE WHEN {is_integer} THEN CAST({text} AS BIGINT) END)")
}

fn apply_negation(operator: &Operator, condition: String) -> String {
    if is_negative(operator) { format!("({condition}) IS NOT TRUE") } else { condition }
}
