//! Connects to PostgreSQL.

use std::time::Duration;

use sqlx::postgres::PgPoolOptions;
use sqlx::{ConnectOptions, Connection, PgPool};

use crate::config::Server;
use crate::error::{Error, unavailable};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Plans depend on the values, and compiling them takes longer than running them. With the connection check, the server
/// cancels a statement whose connection is closed. Servers before version 14 lack that setting.
const SETTINGS: &str = "SELECT set_config(name, wanted.value, false) FROM pg_settings JOIN (VALUES
    ('plan_cache_mode', 'force_custom_plan'), ('jit', 'off'), ('client_min_messages', 'error'),
    ('client_connection_check_interval', '1000')) AS wanted (name, value) USING (name)";

pub(super) async fn pool(server: Server) -> Result<PgPool, Error> {
    let options = server.options.disable_statement_logging();
    // A pool would retry until its timeout, and hide the cause.
    let first = async { Ok(options.connect().await?.close().await?) };
    let silent = |_| Err(unavailable("the database is unreachable: it did not answer within 10s"));
    tokio::time::timeout(CONNECT_TIMEOUT, first).await.unwrap_or_else(silent).map_err(|error: Error| {
        unavailable(format!(
            "cannot connect to PostgreSQL at {:?}, port {}: {error}",
            options.get_host(),
            options.get_port()
        ))
    })?;
    let pool = PgPoolOptions::new()
        .max_connections(server.connections_max)
        .max_lifetime(server.lifetime)
        .idle_timeout(Duration::from_secs(60))
        .acquire_timeout(CONNECT_TIMEOUT)
        .after_connect(|connection, _| {
            Box::pin(async move { sqlx::query(SETTINGS).execute(connection).await.map(drop) })
        });
    Ok(pool.connect_lazy_with(options))
}
