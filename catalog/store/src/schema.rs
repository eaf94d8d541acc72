//! The schema's version and its migrations.

use crate::database::{Database, Engine, Transaction};
use crate::error::{Error, unavailable};
use crate::trigrams;

/// The version of the schema that this release reads and writes.
pub const SCHEMA_VERSION: i64 = MIGRATIONS.len() as i64;

/// The scripts for SQLite and PostgreSQL. Entry N leads from version N to the next.
const MIGRATIONS: [(&str, &str); 4] = [
    (include_str!("../migrations/1.sqlite.sql"), include_str!("../migrations/1.postgres.sql")),
    (include_str!("../migrations/2.sqlite.sql"), include_str!("../migrations/2.postgres.sql")),
    (include_str!("../migrations/3.sqlite.sql"), include_str!("../migrations/3.postgres.sql")),
    (include_str!("../migrations/4.sqlite.sql"), include_str!("../migrations/4.postgres.sql")),
];

/// Selects the stored version.
pub(crate) const VERSION: &str = "SELECT CAST(value AS BIGINT) FROM catalog_meta WHERE name = 'schema_version'";

/// Advice for upgrading a database offline. It recommends `migrate`, because `run` would also apply its redaction flags
/// irreversibly.
pub(crate) const MIGRATE_ADVICE: &str = "run `etcd-sync-catalog migrate` with the same --database or --storage-config";

/// Sets the entry `$1` of `catalog_meta` to `$2`.
pub(crate) const SET_META: &str =
    "INSERT INTO catalog_meta VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = excluded.value";

/// Serializes migrations on PostgreSQL. The lock ID is arbitrary.
const MIGRATION_LOCK: &str = "SELECT pg_advisory_xact_lock(7310577382525465953)";

/// Creates or migrates the schema in one transaction.
pub(crate) async fn migrate(database: &Database) -> Result<(), Error> {
    database.with_temporary_files(run_migrations(database)).await
}

async fn run_migrations(database: &Database) -> Result<(), Error> {
    let mut transaction = database.write().await?;
    if database.engine() == Engine::Postgres {
        transaction.script(MIGRATION_LOCK).await?;
    }
    let stored = stored_version(&mut transaction).await?;
    if stored > SCHEMA_VERSION {
        return require_current(stored);
    }
    for (sqlite, postgres) in &MIGRATIONS[stored.max(0) as usize..] {
        transaction.script(if database.engine() == Engine::Sqlite { sqlite } else { postgres }).await?;
    }
    if stored < SCHEMA_VERSION {
        set_meta(&mut transaction, "schema_version", SCHEMA_VERSION.to_string()).await?;
    }
    if database.engine() == Engine::Postgres {
        trigrams::add_extension(&mut transaction).await?;
    }
    Ok(transaction.commit().await?)
}

/// Checks the schema without changing it.
pub(crate) async fn check(database: &Database) -> Result<(), Error> {
    require_current(read_version(database).await?)
}

/// Checks that the database holds a catalog of any release.
pub(crate) async fn check_exists(database: &Database) -> Result<(), Error> {
    let stored = read_version(database).await?;
    if stored == 0 { require_current(stored) } else { Ok(()) }
}

async fn read_version(database: &Database) -> Result<i64, Error> {
    let mut transaction = database.read_quickly().await?;
    let stored = stored_version(&mut transaction).await?;
    transaction.commit().await?;
    Ok(stored)
}

pub(crate) fn require_current(stored: i64) -> Result<(), Error> {
    match stored {
        SCHEMA_VERSION => Ok(()),
        0 => Err(unavailable("the database holds no catalog: check its name, or start the catalog to create one")),
        ..SCHEMA_VERSION => Err(unavailable(format!(
            "the database has schema {stored}, but this release needs {SCHEMA_VERSION}: {MIGRATE_ADVICE}. \
             Earlier releases then refuse the database"
        ))),
        _ => Err(unavailable(format!(
            "the database has schema {stored}, but this release knows only schema {SCHEMA_VERSION}: use a newer release"
        ))),
    }
}

async fn set_meta(transaction: &mut Transaction, name: &str, value: String) -> Result<(), Error> {
    transaction.run(SET_META, &[name.into(), value.into()]).await?;
    Ok(())
}

/// The stored version; 0 for an empty database.
async fn stored_version(transaction: &mut Transaction) -> Result<i64, Error> {
    let exists = match transaction.engine() {
        Engine::Sqlite => "SELECT count(*) FROM sqlite_schema WHERE name = $1",
        Engine::Postgres => "SELECT count(*) FROM pg_class WHERE relname::text = $1 AND pg_table_is_visible(oid)",
    };
    if transaction.number(exists, &["catalog_meta".into()]).await? > 0 {
        Ok(transaction.number(VERSION, &[]).await?)
    } else if transaction.number(exists, &["resources".into()]).await? > 0 {
        Err(unavailable(
            "the database has a table `resources` of another program, such as Clusterpedia: use an empty database",
        ))
    } else {
        Ok(0)
    }
}
