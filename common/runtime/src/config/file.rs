//! The YAML file of `--config`: one mapping from flags to values.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use common_text::yaml::{self, YamlError};
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};

use super::Settings;
use super::error::ConfigError;
use crate::input::{CONFIG_BYTES_MAX, read_text};

/// Reads the file, without checking that its keys are known flags.
pub fn read(file: &Path) -> Result<Settings, ConfigError> {
    let unreadable = |source| ConfigError::FileUnreadable { file: file.to_owned(), source };
    let text = read_text(file, CONFIG_BYTES_MAX).map_err(unreadable)?;
    parse_settings(&text)
        .map_err(|error| ConfigError::FileMalformed { file: file.to_owned(), problem: error.to_string() })
}

/// Parses the text of a configuration file. An error describes the problem and its position.
pub fn parse_settings(text: &str) -> Result<Settings, YamlError> {
    let settings: Option<BTreeMap<String, Option<Values>>> = yaml::parse(text)?;
    // A key without a value, as when all entries of its list are commented out, is not set.
    Ok(settings.into_iter().flatten().filter_map(|(key, values)| Some((key, values?.0))).collect())
}

/// A scalar or a list of scalars.
struct Values(Vec<String>);

impl<'de> Deserialize<'de> for Values {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;
        impl<'de> Visitor<'de> for Any {
            type Value = Values;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string, a whole number, true, false, or a list of these")
            }

            fn visit_bool<E: Error>(self, value: bool) -> Result<Values, E> {
                Ok(Values(vec![value.to_string()]))
            }

            fn visit_i64<E: Error>(self, value: i64) -> Result<Values, E> {
                Ok(Values(vec![value.to_string()]))
            }

            fn visit_u64<E: Error>(self, value: u64) -> Result<Values, E> {
                Ok(Values(vec![value.to_string()]))
            }

            // No flag takes a float, so this is an unquoted string, such as the cluster ID 12e45678.
            fn visit_f64<E: Error>(self, _: f64) -> Result<Values, E> {
                Err(E::custom("YAML reads this value as a floating-point number: put it in quotes"))
            }

            fn visit_str<E: Error>(self, value: &str) -> Result<Values, E> {
                Ok(Values(vec![value.to_owned()]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Values, A::Error> {
                let mut all = Vec::new();
                while let Some(element) = seq.next_element::<Option<Values>>()? {
                    all.extend(element.into_iter().flat_map(|Values(values)| values));
                }
                Ok(Values(all))
            }
        }
        deserializer.deserialize_any(Any)
    }
}
