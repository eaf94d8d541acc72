//! Warns if the drill has settings that a failover in a new shell would not have.

use common_runtime::config::{Override, Overrides};
use common_text::first;
use etcd_sync_config::host::DEFAULT_FILE;
use etcd_sync_model::findings::Level;

use super::report::Trial;
use super::trial::trial;

/// The flags that select the file or concern only this call. They do not change what a switch does.
const OWN_FLAGS: [&str; 10] =
    ["by", "config", "detail", "drill-name", "json", "log-format", "log-level", "markdown", "otlp-endpoint", "output"];

/// The number of settings that the warning names.
const NAMED_MAX: usize = 8;

/// Returns the warning, if one is due. In a pod, the variables belong to the installation, so every command has them.
pub fn outside_file(overrides: &Overrides, in_pod: bool) -> Option<Trial> {
    let is_lost = |setting: &&Override| {
        let is_installed = in_pod && setting.variable.is_some();
        !is_installed && !OWN_FLAGS.contains(&setting.flag.as_str())
    };
    let name = |setting: &Override| setting.variable.clone().unwrap_or_else(|| format!("--{}", setting.flag));
    let names: Vec<String> = overrides.settings.iter().filter(is_lost).map(name).collect();
    if names.is_empty() {
        return None;
    }
    let place = match &overrides.file {
        _ if in_pod => "the chart's value console.flags".to_owned(),
        Some(file) => file.display().to_string(),
        None => DEFAULT_FILE.to_owned(),
    };
    let details = format!(
        "a failover in a new shell would lack what this drill got from {}. Put that into {place}",
        first(&names, names.len() as u64, NAMED_MAX)
    );
    Some(trial("settings", Level::Warn, details))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(flag: &str, variable: Option<&str>, in_pod: bool) -> Option<String> {
        let setting = Override { flag: flag.to_owned(), variable: variable.map(str::to_owned) };
        let overrides = Overrides { file: Some("/a.yaml".into()), settings: vec![setting] };
        outside_file(&overrides, in_pod).map(|trial| trial.details)
    }

    #[test]
    fn variables_of_a_pod_and_the_drills_own_flags_cause_no_warning() {
        let variable = Some("ETCD_SYNC_STANDBY_ENDPOINTS");
        assert_eq!(warning("standby-endpoints", variable, true), None);
        assert_eq!(warning("drill-name", None, false), None);
        let on_host = warning("standby-endpoints", variable, false).unwrap();
        assert!(on_host.ends_with("from ETCD_SYNC_STANDBY_ENDPOINTS. Put that into /a.yaml"), "{on_host}");
        let in_pod = warning("domain", None, true).unwrap();
        assert!(in_pod.ends_with("from --domain. Put that into the chart's value console.flags"), "{in_pod}");
    }
}
