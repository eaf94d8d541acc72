//! Restarts a program when its rules or its direction change. A process assumes one scope and one direction, so it
//! shuts down as on SIGTERM and re-executes itself.

use std::time::Duration;

use common_runtime::Shutdown;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info};

use crate::config::Config;
use crate::rules_file::RulesFile;

const INTERVAL: Duration = Duration::from_secs(2);

/// Returns a shutdown signal that also fires, and requests a restart, when the rules in `--rules-file` change. Invalid
/// rules leave the old ones in force.
pub fn on_new_rules(config: &Config, stop: Shutdown) -> Shutdown {
    if config.rules_file.is_none() { stop } else { on_change(config, stop, std::future::pending()) }
}

/// Like [`on_new_rules`], and also when `other_change` completes.
pub fn on_change(
    config: &Config,
    mut stop: Shutdown,
    other_change: impl Future<Output = ()> + Send + 'static,
) -> Shutdown {
    let (switch, child) = stop.child();
    let file = config.rules_file.clone();
    let restart = config.restart.clone();
    let current = config.scope.fingerprint();
    tokio::spawn(async move {
        let new_rules = async {
            match &file {
                Some(file) => wait_for_new_rules(file, &current).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = new_rules => restart.request(),
            () = other_change => restart.request(),
            () = stop.requested() => {}
        }
        drop(switch);
    });
    child
}

async fn wait_for_new_rules(file: &RulesFile, current: &str) {
    let mut last = Ok(current.to_owned());
    loop {
        sleep(INTERVAL).await;
        let file = file.clone();
        let read = move || file.scope().map(|scope| scope.fingerprint()).map_err(|error| error.to_string());
        let Ok(found) = spawn_blocking(read).await else { continue };
        match &found {
            // Require two equal reads, because a half-written file may lack some of its exclude rules.
            Ok(scope) if scope != current && found == last => {
                return info!("the rules have changed; restarting with the new rules");
            }
            Err(reason) if found != last => {
                error!(
                    "cannot load the new rules, so the old rules still apply. Commands do not start until you correct \
                     this: {reason}"
                )
            }
            _ => {}
        }
        last = found;
    }
}
