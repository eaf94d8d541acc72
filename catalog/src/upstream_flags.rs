//! The flags of Clusterpedia's components that the catalog does not have. They are accepted, so that a Deployment of Clusterpedia
//! starts unchanged. They work only on the command line, and the help omits them.

use std::ffi::OsString;

/// Flags without effect, and the reason.
struct Ignored {
    /// Flags that take a value, separated by white space. A final `*` matches any rest.
    with_value: &'static str,
    /// Boolean flags, which take a value only after `=`.
    switches: &'static str,
    reason: &'static str,
}

const IGNORED: [Ignored; 14] = [
    Ignored {
        with_value: "audit-policy-file audit-log-* audit-webhook-*",
        switches: "audit-log-compress audit-log-batch-throttle-enable audit-log-truncate-enabled \
            audit-webhook-batch-throttle-enable audit-webhook-truncate-enabled",
        reason: "the catalog writes no audit log; kube-apiserver can audit the requests that pass the APIService",
    },
    Ignored {
        with_value: "tls-cipher-suites tls-min-version tls-sni-cert-key http2-max-streams-per-connection",
        switches: "disable-http2-serving permit-port-sharing permit-address-sharing",
        reason: "the server offers TLS 1.2 and 1.3 with AEAD ciphers, HTTP/1.1 and HTTP/2, and one certificate",
    },
    Ignored {
        with_value: "requestheader-*",
        switches: "authentication-skip-lookup authentication-tolerate-lookup-failure",
        reason: "the front proxy's settings come from the ConfigMap kube-system/extension-apiserver-authentication",
    },
    Ignored {
        with_value: "authentication-token-webhook-cache-ttl authorization-webhook-cache-*",
        switches: "",
        reason: "reviews are cached for a fixed time",
    },
    Ignored {
        with_value: "authorization-always-allow-paths",
        switches: "",
        reason: "only the page's files, the probes and /version need no permission",
    },
    Ignored {
        with_value: "max-requests-inflight max-mutating-requests-inflight kube-api-*",
        switches: "enable-priority-and-fairness",
        reason: "the catalog has its own limits",
    },
    Ignored {
        with_value: "",
        switches: "allow-pediacluster-config-for-proxy-request",
        reason: "a forwarded request needs the caller's own credentials",
    },
    Ignored {
        with_value: "",
        switches: "allow-forward-unsync-resource-request",
        reason: "forwarding does not depend on syncResources",
    },
    Ignored { with_value: "master", switches: "", reason: "the server comes from --kubeconfig or the pod" },
    Ignored {
        with_value: "sharding-name",
        switches: "",
        reason: "the elected manager runs the feeds of all PediaClusters",
    },
    Ignored {
        with_value: "kube-state-metrics-*",
        switches: "enable-kube-state-metrics",
        reason: "the catalog exports no metrics of single objects; run kube-state-metrics in each cluster",
    },
    Ignored {
        with_value: "resource-synchro-metrics-labels show-hidden-metrics-for-version disabled-metrics allow-metric-labels \
            allow-metric-labels-manifest",
        switches: "metrics-disable-gzip-encoding",
        reason: "the catalog has its own metrics",
    },
    Ignored {
        with_value: "tracing-config-file debug-socket-path",
        switches: "profiling contention-profiling",
        reason: "the catalog exports no traces or profiles",
    },
    Ignored {
        with_value: "vmodule log-flush-frequency log-text-info-buffer-size log-json-info-buffer-size",
        switches: "log-text-split-stream log-json-split-stream",
        reason: "the log goes to stderr; see --log-level",
    },
];

/// Rewrites a command line to the catalog's own flags. Returns it with a warning for each flag that has no effect.
pub fn translate(args: Vec<OsString>) -> (Vec<OsString>, Vec<String>) {
    let mut kept = Vec::new();
    let mut warnings = Vec::new();
    let mut wants_metrics_tls = false;
    let mut args = args.into_iter();
    while let Some(arg) = args.next() {
        let Some(flag) = arg.to_str().and_then(|arg| arg.strip_prefix("--")) else {
            kept.push(arg);
            continue;
        };
        let (name, inline) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
        let mut value = || inline.map(OsString::from).or_else(|| args.next()).unwrap_or_default();
        let is_switch = |ignored: &Ignored| matches_flag(ignored.switches, name);
        if name == "logging-format" {
            kept.extend(["--log-format".into(), value()]);
        } else if name == "metrics-tls-config" {
            wants_metrics_tls = !value().is_empty();
        } else if let Some(ignored) = IGNORED.iter().find(|it| is_switch(it) || matches_flag(it.with_value, name)) {
            if !is_switch(ignored) {
                value();
            }
            warnings.push(format!("--{name} has no effect: {}", ignored.reason));
        } else {
            kept.push(arg);
        }
    }
    if wants_metrics_tls {
        warnings.push(
            "the metrics port is off, because it has no TLS: remove --metrics-tls-config to serve HTTP".to_owned(),
        );
        kept.push("--metrics-port=0".into());
    }
    (kept, warnings)
}

fn matches_flag(patterns: &str, flag: &str) -> bool {
    patterns.split_whitespace().any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => flag.starts_with(prefix),
        None => flag == pattern,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> (String, Vec<String>) {
        let (args, warnings) = translate(line.split(' ').map(OsString::from).collect());
        (args.join(" ".as_ref()).into_string().unwrap(), warnings)
    }

    #[test]
    fn ignored_flags_consume_next_argument_unless_boolean() {
        let (line, warnings) = translated("--audit-log-compress -v 3 --audit-log-path secret --profiling=false --typo");
        assert_eq!(line, "-v 3 --typo");
        let flags = Vec::from_iter(warnings.iter().filter_map(|warning| warning.split_once(" has no effect: ")));
        assert_eq!(
            Vec::from_iter(flags.iter().map(|it| it.0)),
            ["--audit-log-compress", "--audit-log-path", "--profiling"]
        );
        assert!(!warnings.concat().contains("secret"));
    }

    #[test]
    fn logging_format_is_translated_and_metrics_tls_flag_disables_metrics() {
        assert_eq!(translated("--logging-format=json"), ("--log-format json".to_owned(), Vec::new()));
        assert_eq!(translated("--metrics-tls-config web.yaml --metrics-port=1").0, "--metrics-port=1 --metrics-port=0");
        assert_eq!(translated("--metrics-tls-config=").0, "");
    }
}
