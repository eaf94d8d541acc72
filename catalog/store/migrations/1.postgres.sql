-- Schema 1. A released migration never changes.
-- Times are Unix milliseconds. Clusterpedia's time columns and resource_version are computed.

CREATE TABLE catalog_meta (
    name text COLLATE "C" PRIMARY KEY,
    value text NOT NULL
);

CREATE TABLE catalog_feeds (
    cluster text COLLATE "C" PRIMARY KEY,
    timeline bigint NOT NULL DEFAULT 0,
    revision bigint NOT NULL DEFAULT 0,
    row_count bigint NOT NULL DEFAULT 0,
    flagged_count bigint NOT NULL DEFAULT 0,
    object_bytes bigint NOT NULL DEFAULT 0,
    history_bytes bigint NOT NULL DEFAULT 0,
    -- The history has all versions that ended after the horizon, and all deletions after the second position.
    horizon_ms bigint NOT NULL DEFAULT 0,
    horizon_timeline bigint NOT NULL DEFAULT 0,
    horizon_revision bigint NOT NULL DEFAULT 0,
    deletions_timeline bigint NOT NULL DEFAULT 0,
    deletions_revision bigint NOT NULL DEFAULT 0,
    state text NOT NULL
);

CREATE TABLE catalog_kinds (
    cluster text COLLATE "C" NOT NULL,
    "group" text COLLATE "C" NOT NULL,
    resource text COLLATE "C" NOT NULL,
    discovery text NOT NULL,
    PRIMARY KEY (cluster, "group", resource)
);

CREATE TABLE resources (
    id bigserial PRIMARY KEY,
    "group" text COLLATE "C" NOT NULL,
    version text COLLATE "C" NOT NULL,
    resource text COLLATE "C" NOT NULL,
    kind text COLLATE "C" NOT NULL,
    cluster text COLLATE "C" NOT NULL,
    namespace text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    owner_uid text COLLATE "C" NOT NULL,
    uid text COLLATE "C" NOT NULL,
    resource_version text GENERATED ALWAYS AS (revision::text) STORED,
    created_at timestamptz GENERATED ALWAYS AS (to_timestamp(created_ms / 1000.0::float8)) STORED,
    synced_at timestamptz GENERATED ALWAYS AS (to_timestamp(synced_ms / 1000.0::float8)) STORED,
    deleted_at timestamptz GENERATED ALWAYS AS (to_timestamp(deleted_ms / 1000.0::float8)) STORED,
    events jsonb,
    event_resource_versions jsonb,
    etcd_key text COLLATE "C" NOT NULL,
    timeline bigint NOT NULL,
    revision bigint NOT NULL,
    create_revision bigint NOT NULL,
    created_ms bigint NOT NULL,
    synced_ms bigint NOT NULL,
    deleted_ms bigint,
    waiting boolean NOT NULL,
    in_scope boolean,
    scope_rule text NOT NULL,
    flag text,
    object_bytes bigint NOT NULL,
    labels jsonb NOT NULL,
    -- Unlike jsonb, json keeps the text. It accepts escapes such as \u0000, which would fail every query that reads a field.
    object json NOT NULL CHECK (jsonb_typeof(object::jsonb) = 'object')
);

CREATE UNIQUE INDEX resources_key ON resources (cluster, etcd_key);
CREATE INDEX resources_list ON resources ("group", resource, namespace, name, cluster, waiting);
CREATE INDEX resources_all ON resources (namespace, name, cluster, "group", resource, waiting);
CREATE INDEX resources_name ON resources (name, "group", resource);
CREATE INDEX resources_created ON resources ("group", resource, created_ms);
CREATE INDEX resources_owner ON resources (owner_uid, cluster) WHERE owner_uid <> '';
CREATE INDEX resources_uid ON resources (uid, cluster);
CREATE INDEX resources_node ON resources ((object -> 'spec' ->> 'nodeName'), namespace, name, cluster)
    WHERE "group" = '' AND resource = 'pods';
CREATE INDEX resources_event_name ON resources ((object -> 'involvedObject' ->> 'name'))
    WHERE "group" = '' AND resource = 'events';
CREATE INDEX resources_event_uid ON resources ((object -> 'involvedObject' ->> 'uid'))
    WHERE "group" = '' AND resource = 'events';
CREATE INDEX resources_labels ON resources USING gin (labels jsonb_path_ops);

CREATE TABLE resource_history (
    id bigserial PRIMARY KEY,
    ended_timeline bigint NOT NULL,
    ended_revision bigint NOT NULL,
    ended_ms bigint NOT NULL,
    removed boolean NOT NULL,
    "group" text COLLATE "C" NOT NULL,
    version text COLLATE "C" NOT NULL,
    resource text COLLATE "C" NOT NULL,
    kind text COLLATE "C" NOT NULL,
    cluster text COLLATE "C" NOT NULL,
    namespace text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    owner_uid text COLLATE "C" NOT NULL,
    uid text COLLATE "C" NOT NULL,
    etcd_key text COLLATE "C" NOT NULL,
    timeline bigint NOT NULL,
    revision bigint NOT NULL,
    create_revision bigint NOT NULL,
    created_ms bigint NOT NULL,
    synced_ms bigint NOT NULL,
    deleted_ms bigint,
    waiting boolean NOT NULL,
    in_scope boolean,
    scope_rule text NOT NULL,
    flag text,
    object_bytes bigint NOT NULL,
    labels jsonb NOT NULL,
    object json NOT NULL CHECK (jsonb_typeof(object::jsonb) = 'object')
);

CREATE UNIQUE INDEX history_key ON resource_history (cluster, etcd_key, timeline, revision);
CREATE INDEX history_object ON resource_history (cluster, "group", resource, namespace, name, timeline, revision);
CREATE INDEX history_age ON resource_history (cluster, removed, ended_ms, id);
CREATE INDEX history_removed ON resource_history (namespace, name, cluster, "group", resource) WHERE removed;
CREATE INDEX history_owner ON resource_history (owner_uid, cluster) WHERE removed AND owner_uid <> '';
