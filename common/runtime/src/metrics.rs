//! A page of metrics in Prometheus' text format, set again at every scrape; nothing global.

use metrics::{Key, Label, Level, Metadata, Recorder};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

const METADATA: Metadata<'_> = Metadata::new("etcd_sync", Level::INFO, None);

/// What every program tells of itself; those of the process under the names of Prometheus' own libraries.
const COMMON: [(&str, &str); 6] = [
    ("etcd_sync_build_info", "1, with the version of the program"),
    ("process_cpu_seconds_total", "User and system CPU time"),
    ("process_resident_memory_bytes", "Resident memory"),
    ("process_open_fds", "Open file descriptors"),
    ("process_max_fds", "Most file descriptors that may be open"),
    ("process_start_time_seconds", "When the process started"),
];

/// What the page is.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The page.
pub struct Page {
    recorder: PrometheusRecorder,
    handle: PrometheusHandle,
}

impl Page {
    /// Describes every metric: (name, help).
    pub fn new(descriptions: &[(&'static str, &'static str)]) -> Self {
        let recorder = PrometheusBuilder::new().build_recorder();
        for (name, help) in descriptions.iter().chain(&COMMON) {
            recorder.describe_gauge((*name).into(), None, (*help).into());
        }
        Page { handle: recorder.handle(), recorder }
    }

    /// Sets a gauge.
    pub fn gauge(&self, name: &'static str, label: Option<(&'static str, &'static str)>, value: f64) {
        self.recorder.register_gauge(&key(name, label.as_slice()), &METADATA).set(value);
    }

    /// Sets a counter that is counted elsewhere.
    pub fn counter(&self, name: &'static str, labels: &[(&'static str, &'static str)], value: u64) {
        self.recorder.register_counter(&key(name, labels), &METADATA).absolute(value);
    }

    /// The text.
    pub fn render(&self) -> String {
        self.gauge("etcd_sync_build_info", Some(("version", env!("CARGO_PKG_VERSION"))), 1.0);
        let process = metrics_process::collector::collect();
        self.counter("process_cpu_seconds_total", &[], process.cpu_seconds_total.unwrap_or(0.0) as u64);
        for (name, value) in [
            ("process_resident_memory_bytes", process.resident_memory_bytes),
            ("process_open_fds", process.open_fds),
            ("process_max_fds", process.max_fds),
            ("process_start_time_seconds", process.start_time_seconds),
        ] {
            self.gauge(name, None, value.map_or(f64::NAN, |value| value as f64));
        }
        self.handle.render()
    }
}

fn key(name: &'static str, labels: &[(&'static str, &'static str)]) -> Key {
    let labels: Vec<Label> = labels.iter().map(|(name, value)| Label::new(*name, *value)).collect();
    Key::from_parts(name, labels)
}
