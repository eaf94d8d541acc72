//! One connection after its login, with its prepared statements.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, TryStreamExt};
use hashlink::LruCache;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_postgres::tls::TlsStream;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Connection, Error, Row, Socket, Statement};

use super::encode::{RedactedParameter, copy_text, type_of};
use crate::config::{Host, Server};
use crate::database::Value;

const STATEMENTS_MAX: usize = 100;

/// Grace period for a dropped session to shut down. Its socket is then closed, which cancels any running statement.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(50);

/// Applies the user's settings. Unlike startup parameters, this also works through a pooler.
const VARIABLES: &str = "SELECT set_config(name, value, false) FROM unnest($1, $2) AS wanted (name, value)";

/// Identifies the server, and applies the catalog's settings.
///
/// Custom plans are forced, because the best plan depends on the parameter values. JIT is off, because compiling a
/// query takes longer than running it. `client_connection_check_interval` makes the server cancel a statement whose
/// connection is closed. Servers before version 14 lack that setting.
const SETUP: &str = "SELECT extract(epoch FROM pg_postmaster_start_time())::text, pg_backend_pid(),
    current_setting('transaction_read_only') = 'off', count(set_config(name, wanted.value, false))
    FROM pg_settings JOIN (VALUES ('plan_cache_mode', 'force_custom_plan'), ('jit', 'off'), ('client_min_messages', 'error'),
    ('client_connection_check_interval', '1000')) AS wanted (name, value) USING (name)";

/// Selects the lowest of the limits of the server, the role and the database. The last two do not apply to a superuser.
const CONNECTION_LIMIT: &str = "SELECT least(
    current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int,
    (SELECT least(nullif(rolconnlimit, -1), nullif(datconnlimit, -1)) FROM pg_roles, pg_database
        WHERE rolname = session_user AND NOT rolsuper AND datname = current_database()))";

/// A connection. Dropping it closes the connection.
pub(super) struct Session {
    pub client: Client,
    pub origin: Arc<Origin>,
    statements: LruCache<String, Statement>,
    task: JoinHandle<()>,
    _stop_on_drop: oneshot::Sender<()>,
}

/// The server and backend process that a session is connected to.
pub(super) struct Origin {
    pub host: Host,
    /// The server's start time, which distinguishes the servers behind one address.
    pub instance: Arc<str>,
    pub process_id: i32,
    /// Whether the server accepted writes at the time of the login.
    pub is_writable: bool,
    /// Why the connection was declared lost. Once set, further statements such as a rollback fail immediately.
    pub disconnect_reason: OnceLock<&'static str>,
}

impl Session {
    pub async fn start(
        client: Client,
        mut connection: Connection<Socket, impl TlsStream + Unpin + Send + 'static>,
        server: &Server,
        host: &Host,
    ) -> Result<Session, Error> {
        let (stop_on_drop, dropped) = oneshot::channel();
        let task = tokio::spawn(async move {
            // Notices are discarded, because they can quote values.
            let transfer = async { while let Some(Ok(_)) = poll_fn(|cx| connection.poll_message(cx)).await {} };
            let deadline = async {
                let _ = dropped.await;
                tokio::time::sleep(CLOSE_TIMEOUT).await;
            };
            tokio::select! {
                () = transfer => {}
                () = deadline => {}
            }
        });
        if !server.variables.is_empty() {
            let (names, values): (Vec<String>, Vec<String>) = server.variables.iter().cloned().unzip();
            client.query_typed(VARIABLES, &[(&names, Type::TEXT_ARRAY), (&values, Type::TEXT_ARRAY)]).await?;
        }
        let row = client.query_typed_one(SETUP, &[]).await?;
        let origin = Arc::new(Origin {
            host: host.clone(),
            instance: row.try_get::<_, &str>(0)?.into(),
            process_id: row.try_get(1)?,
            is_writable: row.try_get(2)?,
            disconnect_reason: OnceLock::new(),
        });
        let statements = LruCache::new(STATEMENTS_MAX);
        Ok(Session { client, origin, statements, task, _stop_on_drop: stop_on_drop })
    }

    pub async fn run(&mut self, sql: &str, values: &[Value<'_>]) -> Result<Vec<Row>, Error> {
        let types: Vec<Type> = values.iter().map(type_of).collect();
        let statement = self.prepare(sql, &types).await?;
        let parameters: Vec<RedactedParameter<'_>> = values.iter().map(RedactedParameter).collect();
        self.client.query_raw(&statement, parameters).await?.try_collect().await
    }

    /// Adds rows to a table with `COPY`.
    pub async fn copy(&mut self, target: &str, rows: &[Vec<Value<'_>>]) -> Result<(), Error> {
        let statement = self.prepare(&format!("COPY {target} FROM STDIN"), &[]).await?;
        let mut sink = pin!(self.client.copy_in(&statement).await?);
        for chunk in rows.chunks(256) {
            sink.send(Bytes::from(copy_text(chunk))).await?;
        }
        sink.finish().await.map(drop)
    }

    /// Reads the number of connections that the server allows this user.
    pub async fn connection_limit(&self) -> Result<usize, Error> {
        let limit: i32 = self.client.query_typed_one(CONNECTION_LIMIT, &[]).await?.try_get(0)?;
        Ok(limit.max(1) as usize)
    }

    /// Ends the session, and returns the task that closes its socket.
    pub fn close(self) -> JoinHandle<()> {
        self.task
    }

    async fn prepare(&mut self, sql: &str, types: &[Type]) -> Result<Statement, Error> {
        if let Some(statement) = self.statements.get(sql).filter(|statement| statement.params() == types) {
            return Ok(statement.clone());
        }
        let statement = self.client.prepare_typed(sql, types).await?;
        self.statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }
}
