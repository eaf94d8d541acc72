//! PostgreSQL's optional index for searches by a part of a name.
//!
//! Building it at once is several times faster than adding to it row by row, so a new database gets it after its first fills.

use std::sync::Arc;

use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::database::{Database, Transaction};
use crate::error::Error;

/// The number of rows below which reading all names is fast enough.
const ROWS_MIN: i64 = 10_000;

/// The number of new rows between two checks that shows a running fill.
const FILL_ROWS: i64 = 500;

/// Selects the number of rows, unless the extension is missing or the index is complete.
const ROWS_TO_INDEX: &str = "SELECT (SELECT coalesce(sum(row_count), 0) FROM catalog_feeds)::bigint FROM pg_extension
    WHERE extname = 'pg_trgm'
    AND NOT EXISTS (SELECT 1 FROM pg_index WHERE indexrelid = to_regclass('resources_name_trigrams') AND indisvalid)";

/// The statements of a build, which takes one connection but locks out no query or feed. The first
/// removes the remains of an interrupted build.
const BUILD: [&str; 2] = [
    "DROP INDEX CONCURRENTLY IF EXISTS resources_name_trigrams",
    "CREATE INDEX CONCURRENTLY resources_name_trigrams ON resources USING gin (name gin_trgm_ops)",
];

/// Builds the index once it is due. Dropping this cancels the build.
#[derive(Default)]
pub(crate) struct IndexBuilder {
    rows_at_last_check: i64,
    is_finished: bool,
    build: JoinSet<()>,
}

impl IndexBuilder {
    /// Starts the build in the background if the table is large and has stopped growing.
    pub async fn check(&mut self, database: &Arc<Database>) -> Result<(), Error> {
        if self.is_finished {
            return Ok(());
        }
        let mut transaction = database.read().await?;
        let found = transaction.run(ROWS_TO_INDEX, &[]).await?;
        transaction.commit().await?;
        let Some(rows) = found.first().map(|row| row.get::<i64>(0)).transpose()? else {
            self.is_finished = true;
            return Ok(());
        };
        let added = rows - std::mem::replace(&mut self.rows_at_last_check, rows);
        if rows >= ROWS_MIN && added < FILL_ROWS {
            self.is_finished = true;
            self.build.spawn(build(database.clone()));
        }
        Ok(())
    }
}

/// Creates the extension. It can be missing or forbidden, so each start tries again.
pub(crate) async fn add_extension(transaction: &mut Transaction) -> Result<(), Error> {
    if let Err(failure) = transaction.script("SAVEPOINT trigrams; CREATE EXTENSION IF NOT EXISTS pg_trgm").await {
        info!(error = %Error::from(failure), "name searches are slower without the extension pg_trgm");
        transaction.script("ROLLBACK TO trigrams").await?;
    }
    Ok(())
}

async fn build(database: Arc<Database>) {
    for statement in BUILD {
        if let Err(error) = database.run(statement).await {
            return warn!(%error, "cannot build the index of names, so name searches are slower until the next start");
        }
    }
    info!("built the index of names");
}
