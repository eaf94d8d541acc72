//! The frame of both programs' `main`.

use std::process::ExitCode;
use std::time::Duration;

use common_runtime::traces::Traces;
use common_text::causes;

use crate::args::ArgsError;
use crate::config::Config;
use crate::{logging, reload};

/// Exit code of a program that could not do its work.
pub const FAILED: u8 = 2;

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Unoptimized, the state of a command that synchronizes is larger than the stack that a thread has by default.
const STACK_BYTES: usize = 32 << 20;

/// Starts the log and does `work`, whose tasks share `worker_threads`. An error goes to stderr behind the program's `name`.
pub fn start<C, F, T>(
    name: &str,
    worker_threads: usize,
    config: Result<Config<C>, ArgsError>,
    work: impl FnOnce(Config<C>) -> F + Send,
) -> ExitCode
where
    C: Send,
    F: Future<Output = anyhow::Result<T>>,
    T: Into<ExitCode>,
{
    let config = match config {
        Ok(config) => config,
        Err(error) => return error.report(),
    };
    let (log, collector, rules) = (config.log, config.otlp_endpoint.clone(), config.rules_file.clone());
    let observed = async || {
        let traces = collector.map(|endpoint| Traces::new(name, &endpoint)).transpose()?;
        logging::init(log, traces.as_ref().map(Traces::tracer));
        let outcome = work(config).await?;
        drop(traces);
        rules.map_or(Ok(()), |rules| reload::start_again_if_changed(&rules))?;
        Ok(outcome)
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
        match thread.spawn_scoped(scope, || run(name, worker_threads, observed())).map(|running| running.join()) {
            Ok(Ok(code)) => code,
            Ok(Err(panic)) => std::panic::resume_unwind(panic),
            Err(error) => {
                eprintln!("{name}: cannot start a thread: {error}");
                ExitCode::from(FAILED)
            }
        }
    })
}

fn run<T: Into<ExitCode>>(
    name: &str,
    worker_threads: usize,
    work: impl Future<Output = anyhow::Result<T>>,
) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_threads)
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build();
    let outcome = runtime.map_err(anyhow::Error::from).and_then(|runtime| {
        let outcome = runtime.block_on(work);
        // A look-up of a name that hangs cannot be stopped; it must not block the end.
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        outcome
    });
    match outcome {
        Ok(outcome) => outcome.into(),
        Err(error) => {
            eprintln!("{name}: {}", causes(error.as_ref()));
            ExitCode::from(FAILED)
        }
    }
}
