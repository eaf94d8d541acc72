-- Schema 1. A released migration never changes.
-- Times are Unix milliseconds. Clusterpedia's time columns and resource_version are computed, and take no space.

CREATE TABLE catalog_meta (
    name TEXT PRIMARY KEY,
    value TEXT NOT NULL
) WITHOUT ROWID;

CREATE TABLE catalog_feeds (
    cluster TEXT PRIMARY KEY,
    timeline INTEGER NOT NULL DEFAULT 0,
    revision INTEGER NOT NULL DEFAULT 0,
    row_count INTEGER NOT NULL DEFAULT 0,
    flagged_count INTEGER NOT NULL DEFAULT 0,
    object_bytes INTEGER NOT NULL DEFAULT 0,
    history_bytes INTEGER NOT NULL DEFAULT 0,
    -- The history has all versions that ended after the horizon, and all deletions after the second position.
    horizon_ms INTEGER NOT NULL DEFAULT 0,
    horizon_timeline INTEGER NOT NULL DEFAULT 0,
    horizon_revision INTEGER NOT NULL DEFAULT 0,
    deletions_timeline INTEGER NOT NULL DEFAULT 0,
    deletions_revision INTEGER NOT NULL DEFAULT 0,
    state TEXT NOT NULL
);

CREATE TABLE catalog_kinds (
    cluster TEXT NOT NULL,
    "group" TEXT NOT NULL,
    resource TEXT NOT NULL,
    discovery TEXT NOT NULL,
    PRIMARY KEY (cluster, "group", resource)
) WITHOUT ROWID;

-- The object comes last, so that SQLite reads the other columns without its overflow pages.
CREATE TABLE resources (
    id INTEGER PRIMARY KEY,
    "group" TEXT NOT NULL,
    version TEXT NOT NULL,
    resource TEXT NOT NULL,
    kind TEXT NOT NULL,
    cluster TEXT NOT NULL,
    namespace TEXT NOT NULL,
    name TEXT NOT NULL,
    owner_uid TEXT NOT NULL,
    uid TEXT NOT NULL,
    resource_version TEXT GENERATED ALWAYS AS (CAST(revision AS TEXT)),
    created_at TEXT GENERATED ALWAYS AS (datetime(created_ms / 1000, 'unixepoch') || '+00:00'),
    synced_at TEXT GENERATED ALWAYS AS (strftime('%Y-%m-%d %H:%M:%f+00:00', synced_ms / 1000.0, 'unixepoch')),
    deleted_at TEXT GENERATED ALWAYS AS (datetime(deleted_ms / 1000, 'unixepoch') || '+00:00'),
    events TEXT,
    event_resource_versions TEXT,
    etcd_key TEXT NOT NULL,
    timeline INTEGER NOT NULL,
    revision INTEGER NOT NULL,
    create_revision INTEGER NOT NULL,
    created_ms INTEGER NOT NULL,
    synced_ms INTEGER NOT NULL,
    deleted_ms INTEGER,
    waiting BOOLEAN NOT NULL,
    in_scope BOOLEAN,
    scope_rule TEXT NOT NULL,
    flag TEXT,
    object_bytes INTEGER NOT NULL,
    labels TEXT NOT NULL,
    -- One invalid object would fail every query that reads a field.
    object TEXT NOT NULL CHECK (json_valid(object))
);

CREATE UNIQUE INDEX resources_key ON resources (cluster, etcd_key);
CREATE INDEX resources_list ON resources ("group", resource, namespace, name, cluster, waiting);
CREATE INDEX resources_all ON resources (namespace, name, cluster, "group", resource, waiting);
CREATE INDEX resources_name ON resources (name, "group", resource);
CREATE INDEX resources_created ON resources ("group", resource, created_ms);
CREATE INDEX resources_owner ON resources (owner_uid, cluster) WHERE owner_uid <> '';
CREATE INDEX resources_uid ON resources (uid, cluster);
CREATE INDEX resources_node ON resources ((object ->> '$.spec.nodeName'), namespace, name, cluster)
    WHERE "group" = '' AND resource = 'pods';
CREATE INDEX resources_event_name ON resources ((object ->> '$.involvedObject.name'))
    WHERE "group" = '' AND resource = 'events';
CREATE INDEX resources_event_uid ON resources ((object ->> '$.involvedObject.uid'))
    WHERE "group" = '' AND resource = 'events';

CREATE TABLE resource_labels (
    name TEXT NOT NULL,
    value TEXT NOT NULL,
    resource_id INTEGER NOT NULL,
    PRIMARY KEY (name, value, resource_id)
) WITHOUT ROWID;

CREATE TRIGGER resources_insert AFTER INSERT ON resources WHEN new.labels <> '{}' BEGIN
    INSERT INTO resource_labels SELECT key, value, new.id FROM json_each(new.labels);
END;

CREATE TRIGGER resources_update AFTER UPDATE OF labels ON resources WHEN new.labels <> old.labels BEGIN
    DELETE FROM resource_labels WHERE (name, value, resource_id) IN (SELECT key, value, old.id FROM json_each(old.labels));
    INSERT INTO resource_labels SELECT key, value, new.id FROM json_each(new.labels);
END;

CREATE TRIGGER resources_delete AFTER DELETE ON resources WHEN old.labels <> '{}' BEGIN
    DELETE FROM resource_labels WHERE (name, value, resource_id) IN (SELECT key, value, old.id FROM json_each(old.labels));
END;

CREATE TABLE resource_history (
    id INTEGER PRIMARY KEY,
    ended_timeline INTEGER NOT NULL,
    ended_revision INTEGER NOT NULL,
    ended_ms INTEGER NOT NULL,
    removed BOOLEAN NOT NULL,
    "group" TEXT NOT NULL,
    version TEXT NOT NULL,
    resource TEXT NOT NULL,
    kind TEXT NOT NULL,
    cluster TEXT NOT NULL,
    namespace TEXT NOT NULL,
    name TEXT NOT NULL,
    owner_uid TEXT NOT NULL,
    uid TEXT NOT NULL,
    etcd_key TEXT NOT NULL,
    timeline INTEGER NOT NULL,
    revision INTEGER NOT NULL,
    create_revision INTEGER NOT NULL,
    created_ms INTEGER NOT NULL,
    synced_ms INTEGER NOT NULL,
    deleted_ms INTEGER,
    waiting BOOLEAN NOT NULL,
    in_scope BOOLEAN,
    scope_rule TEXT NOT NULL,
    flag TEXT,
    object_bytes INTEGER NOT NULL,
    labels TEXT NOT NULL,
    object TEXT NOT NULL CHECK (json_valid(object))
);

CREATE UNIQUE INDEX history_key ON resource_history (cluster, etcd_key, timeline, revision);
CREATE INDEX history_object ON resource_history (cluster, "group", resource, namespace, name, timeline, revision);
CREATE INDEX history_age ON resource_history (cluster, removed, ended_ms);
CREATE INDEX history_removed ON resource_history (namespace, name, cluster, "group", resource) WHERE removed;
CREATE INDEX history_owner ON resource_history (owner_uid, cluster) WHERE removed AND owner_uid <> '';
