//! Names the cluster that an instruction applies to.

use std::fmt::Display;

use etcd_sync_config::Config;

/// A cluster in an instruction to the operator. Its role changes with each switch, so the instruction gives its name,
/// if it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Site(Option<String>);

impl Site {
    pub fn new(name: Option<&str>) -> Site {
        Site(name.map(str::to_owned))
    }

    /// The cluster that `config` copies from.
    pub fn primary(config: &Config) -> Site {
        Site::new(config.primary.name())
    }

    /// The cluster that `config` copies to, even if it was promoted since.
    pub fn standby(config: &Config) -> Site {
        Site::new(config.standby.name())
    }

    /// The name, or else a `description` such as "the old primary".
    pub fn or<'a>(&'a self, description: &'a str) -> &'a str {
        self.0.as_deref().unwrap_or(description)
    }

    /// "on site-a", or else "here".
    pub fn place(&self) -> String {
        self.0.as_ref().map_or_else(|| "here".to_owned(), |name| format!("on {name}"))
    }

    /// Starts a `problem` that mentions no cluster with "on site-a, ". It is unchanged without a name.
    pub fn locate(&self, problem: impl Display) -> String {
        self.0.as_ref().map_or_else(|| problem.to_string(), |name| format!("on {name}, {problem}"))
    }

    /// The name after `words`, with a leading space: " on site-a". Empty without a name.
    pub fn after(&self, words: &str) -> String {
        self.0.as_ref().map(|name| format!(" {words} {name}")).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentence_is_complete_with_and_without_a_name() {
        let sentence = |site: Site| format!("Stop {}. Run this{}.", site.or("the primary"), site.after("on"));
        assert_eq!(sentence(Site::new(Some("site-a"))), "Stop site-a. Run this on site-a.");
        assert_eq!(sentence(Site::default()), "Stop the primary. Run this.");
    }
}
