//! Metrics in Prometheus' text format. A program sets them at every scrape; there is no global state.

use metrics::{Key, Label, Level, Metadata, Recorder};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

const METADATA: Metadata<'_> = Metadata::new(module_path!(), Level::INFO, None);

/// Process metrics, named as in Prometheus' client libraries.
const PROCESS: [(&str, &str); 5] = [
    ("process_cpu_seconds_total", "User and system CPU time"),
    ("process_resident_memory_bytes", "Resident memory"),
    ("process_open_fds", "Open file descriptors"),
    ("process_max_fds", "Most file descriptors that may be open"),
    ("process_start_time_seconds", "When the process started"),
];

/// The content type of [`Registry::render`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The metrics of a program.
pub struct Registry {
    build_info: &'static str,
    recorder: PrometheusRecorder,
    handle: PrometheusHandle,
}

impl Registry {
    /// Describes every metric as (name, help). `build_info` names the gauge that has the program's version as a label.
    pub fn new(build_info: &'static str, descriptions: &[(&'static str, &'static str)]) -> Self {
        let recorder = PrometheusBuilder::new().build_recorder();
        for (name, help) in
            descriptions.iter().chain(&PROCESS).chain(&[(build_info, "1, with the version of the program")])
        {
            recorder.describe_gauge((*name).into(), None, (*help).into());
        }
        Registry { build_info, handle: recorder.handle(), recorder }
    }

    pub fn gauge(&self, name: &'static str, label: Option<(&'static str, &'static str)>, value: f64) {
        self.recorder.register_gauge(&key(name, label.as_slice()), &METADATA).set(value);
    }

    /// Sets a counter to a total that the caller maintains.
    pub fn counter(&self, name: &'static str, labels: &[(&'static str, &'static str)], value: u64) {
        self.recorder.register_counter(&key(name, labels), &METADATA).absolute(value);
    }

    /// The response to a scrape.
    pub fn render(&self) -> String {
        self.gauge(self.build_info, Some(("version", env!("CARGO_PKG_VERSION"))), 1.0);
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

/// Renders a gauge with the value 1, whose labels may change between scrapes. A [`Registry`] would keep the old series.
pub fn info_metric(name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    recorder.describe_gauge(name.into(), None, help.into());
    let labels: Vec<Label> = labels.iter().map(|(name, value)| Label::new(*name, (*value).to_owned())).collect();
    recorder.register_gauge(&Key::from_parts(name, labels), &METADATA).set(1.0);
    recorder.handle().render()
}

fn key(name: &'static str, labels: &[(&'static str, &'static str)]) -> Key {
    let labels: Vec<Label> = labels.iter().map(|(name, value)| Label::new(*name, *value)).collect();
    Key::from_parts(name, labels)
}
