PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE catalog_meta (
    name TEXT PRIMARY KEY,
    value TEXT NOT NULL
) WITHOUT ROWID;
INSERT INTO catalog_meta VALUES('redaction','{"rules":"1","step":"done"}');
INSERT INTO catalog_meta VALUES('schema_version','4');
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
INSERT INTO catalog_feeds VALUES('site-a',2,4,3,1,316,1438,3,1,3,1,3,'{"cluster":"site-a","source":"etcd","alias":"primary","local":false,"position":{"timeline":2,"revision":4},"fill":null,"problem":null,"lastContactMs":4,"timelineReason":"","timelineStart":null,"watchedFrom":0,"etcdClusterId":"","kubernetesVersion":null,"excludedResources":[],"scopeFingerprint":"","excludedNamespaces":[],"link":null,"resume":{"identity":"x"}}');
CREATE TABLE catalog_kinds (
    cluster TEXT NOT NULL,
    "group" TEXT NOT NULL,
    resource TEXT NOT NULL,
    discovery TEXT NOT NULL,
    PRIMARY KEY (cluster, "group", resource)
) WITHOUT ROWID;
INSERT INTO catalog_kinds VALUES('site-a','','pods','{"resource":{"group":"","resource":"pods"},"kind":"Pod","singular":"","namespaced":true,"versions":[],"sameInAllVersions":false,"shortNames":[],"categories":[]}');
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
INSERT INTO resources VALUES(1,'','v1','pods','PODS','site-a','shop','web','owner','uid-pods/shop/web',NULL,NULL,'/registry/pods/shop/web',2,2,1,1000,5000,2000,0,0,'a rule',NULL,142,'{"app":"web"}','{"metadata":{"labels":{"app":"web"},"name":"web","namespace":"shop","resourceVersion":"2","uid":"uid-pods/shop/web"},"spec":{"nodeName":"n1"}}');
INSERT INTO resources VALUES(2,'batch','v1','jobs','JOBS','site-a','shop','later','','uid-jobs.batch/shop/later',NULL,NULL,'/registry/jobs.batch/shop/later',2,3,0,0,5000,NULL,1,NULL,'','undecodable',104,'{}','{"metadata":{"name":"later","namespace":"shop","resourceVersion":"3","uid":"uid-jobs.batch/shop/later"}}');
INSERT INTO resources VALUES(3,'','v1','nodes','NODES','site-a','','n1','','uid-nodes//n1',NULL,NULL,'/registry/nodes//n1',2,4,0,0,5000,NULL,0,NULL,'',NULL,70,'{}','{"metadata":{"name":"n1","resourceVersion":"4","uid":"uid-nodes//n1"}}');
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
INSERT INTO resource_history VALUES(1,1,3,3,1,'','v1','pods','PODS','site-a','shop','gone','','uid-pods/shop/gone','/registry/pods/shop/gone',1,2,0,0,3,NULL,0,NULL,'',NULL,96,'{}','{"metadata":{"name":"gone","namespace":"shop","resourceVersion":"2","uid":"uid-pods/shop/gone"}}');
INSERT INTO resource_history VALUES(2,2,2,5000,0,'','v1','pods','PODS','site-a','shop','web','','uid-pods/shop/web','/registry/pods/shop/web',1,1,0,0,3,NULL,0,NULL,'',NULL,142,'{"app":"old"}','{"metadata":{"labels":{"app":"old"},"name":"web","namespace":"shop","resourceVersion":"1","uid":"uid-pods/shop/web"},"spec":{"nodeName":"n1"}}');
CREATE TABLE change_log (
    position INTEGER PRIMARY KEY,
    first_position INTEGER NOT NULL,
    time_ms INTEGER NOT NULL,
    -- The size of this row, and that of the versions that it refers to.
    bytes INTEGER NOT NULL,
    object_bytes INTEGER NOT NULL,
    cluster TEXT NOT NULL,
    -- Both are empty for all resources.
    "group" TEXT NOT NULL,
    resource TEXT NOT NULL,
    -- Whether the row only records that the cluster's alias has changed.
    alias BOOLEAN NOT NULL,
    -- A JSON list of keys with their old and new versions. Null if the changes are unknown.
    entries TEXT
);
INSERT INTO change_log VALUES(1798576431465037225,1798576431465037225,0,0,0,'','','',0,NULL);
INSERT INTO change_log VALUES(1798576431552330471,1798576431552330469,1798576431552,320,334,'site-a','','pods',0,'[["/registry/pods/shop/web",null,[1,1]],["/registry/pods/shop/gone",null,[1,2]],["/registry/pods/shop/gone",[1,2],null]]');
INSERT INTO change_log VALUES(1798576431557539870,1798576431557539870,1798576431557,236,70,'site-a','','nodes',0,'[["/registry/nodes//n1",null,[2,4]]]');
INSERT INTO change_log VALUES(1798576431557539871,1798576431557539871,1798576431557,241,284,'site-a','','pods',0,'[["/registry/pods/shop/web",[1,1],[2,2]]]');
INSERT INTO change_log VALUES(1798576431557539872,1798576431557539872,1798576431557,248,104,'site-a','batch','jobs',0,'[["/registry/jobs.batch/shop/later",null,[2,3]]]');
INSERT INTO change_log VALUES(1798576431557539873,1798576431557539873,1798576431557,200,0,'site-a','','',1,NULL);
CREATE TABLE change_versions (
    id INTEGER PRIMARY KEY,
    time_ms INTEGER NOT NULL,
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
    object TEXT NOT NULL
);
CREATE TABLE index_stripes (stripe INTEGER PRIMARY KEY);
INSERT INTO index_stripes VALUES(0);
INSERT INTO index_stripes VALUES(1);
INSERT INTO index_stripes VALUES(2);
INSERT INTO index_stripes VALUES(3);
INSERT INTO index_stripes VALUES(4);
INSERT INTO index_stripes VALUES(5);
INSERT INTO index_stripes VALUES(6);
INSERT INTO index_stripes VALUES(7);
INSERT INTO index_stripes VALUES(8);
INSERT INTO index_stripes VALUES(9);
INSERT INTO index_stripes VALUES(10);
INSERT INTO index_stripes VALUES(11);
INSERT INTO index_stripes VALUES(12);
INSERT INTO index_stripes VALUES(13);
INSERT INTO index_stripes VALUES(14);
INSERT INTO index_stripes VALUES(15);
INSERT INTO index_stripes VALUES(16);
INSERT INTO index_stripes VALUES(17);
INSERT INTO index_stripes VALUES(18);
INSERT INTO index_stripes VALUES(19);
INSERT INTO index_stripes VALUES(20);
INSERT INTO index_stripes VALUES(21);
INSERT INTO index_stripes VALUES(22);
INSERT INTO index_stripes VALUES(23);
INSERT INTO index_stripes VALUES(24);
INSERT INTO index_stripes VALUES(25);
INSERT INTO index_stripes VALUES(26);
INSERT INTO index_stripes VALUES(27);
INSERT INTO index_stripes VALUES(28);
INSERT INTO index_stripes VALUES(29);
INSERT INTO index_stripes VALUES(30);
INSERT INTO index_stripes VALUES(31);
INSERT INTO index_stripes VALUES(32);
INSERT INTO index_stripes VALUES(33);
INSERT INTO index_stripes VALUES(34);
INSERT INTO index_stripes VALUES(35);
INSERT INTO index_stripes VALUES(36);
INSERT INTO index_stripes VALUES(37);
INSERT INTO index_stripes VALUES(38);
INSERT INTO index_stripes VALUES(39);
INSERT INTO index_stripes VALUES(40);
INSERT INTO index_stripes VALUES(41);
INSERT INTO index_stripes VALUES(42);
INSERT INTO index_stripes VALUES(43);
INSERT INTO index_stripes VALUES(44);
INSERT INTO index_stripes VALUES(45);
INSERT INTO index_stripes VALUES(46);
INSERT INTO index_stripes VALUES(47);
INSERT INTO index_stripes VALUES(48);
INSERT INTO index_stripes VALUES(49);
INSERT INTO index_stripes VALUES(50);
INSERT INTO index_stripes VALUES(51);
INSERT INTO index_stripes VALUES(52);
INSERT INTO index_stripes VALUES(53);
INSERT INTO index_stripes VALUES(54);
INSERT INTO index_stripes VALUES(55);
INSERT INTO index_stripes VALUES(56);
INSERT INTO index_stripes VALUES(57);
INSERT INTO index_stripes VALUES(58);
INSERT INTO index_stripes VALUES(59);
INSERT INTO index_stripes VALUES(60);
INSERT INTO index_stripes VALUES(61);
INSERT INTO index_stripes VALUES(62);
INSERT INTO index_stripes VALUES(63);
CREATE TABLE resource_labels (
    stripe INTEGER NOT NULL,
    name TEXT NOT NULL,
    value TEXT NOT NULL,
    resource_id INTEGER NOT NULL,
    PRIMARY KEY (stripe, name, value, resource_id)
) WITHOUT ROWID;
INSERT INTO resource_labels VALUES(0,'app','web',1);
CREATE TABLE resource_totals (
    "group" TEXT NOT NULL,
    resource TEXT NOT NULL,
    cluster TEXT NOT NULL,
    waiting BOOLEAN NOT NULL,
    row_count INTEGER NOT NULL,
    PRIMARY KEY ("group", resource, cluster, waiting)
) WITHOUT ROWID;
INSERT INTO resource_totals VALUES('','nodes','site-a',0,1);
INSERT INTO resource_totals VALUES('','pods','site-a',0,1);
INSERT INTO resource_totals VALUES('batch','jobs','site-a',1,1);
CREATE UNIQUE INDEX resources_key ON resources (cluster, etcd_key);
CREATE INDEX resources_all ON resources (namespace, name, cluster, "group", resource, waiting);
CREATE INDEX resources_name ON resources (name, "group", resource);
CREATE INDEX resources_created ON resources ("group", resource, created_ms);
CREATE INDEX resources_owner ON resources (owner_uid, cluster) WHERE owner_uid <> '';
CREATE INDEX resources_event_name ON resources ((object ->> '$.involvedObject.name'))
    WHERE "group" = '' AND resource = 'events';
CREATE INDEX resources_event_uid ON resources ((object ->> '$.involvedObject.uid'))
    WHERE "group" = '' AND resource = 'events';
CREATE UNIQUE INDEX history_key ON resource_history (cluster, etcd_key, timeline, revision);
CREATE INDEX history_object ON resource_history (cluster, "group", resource, namespace, name, timeline, revision);
CREATE INDEX history_age ON resource_history (cluster, removed, ended_ms);
CREATE INDEX history_removed ON resource_history (namespace, name, cluster, "group", resource) WHERE removed;
CREATE INDEX history_owner ON resource_history (owner_uid, cluster) WHERE removed AND owner_uid <> '';
CREATE INDEX change_log_age ON change_log (time_ms, bytes);
CREATE INDEX change_versions_key ON change_versions (cluster, etcd_key, timeline, revision);
CREATE INDEX change_versions_age ON change_versions (time_ms, object_bytes);
CREATE INDEX resources_version ON resources ("group", resource, version, (substr(etcd_key, 1, 1))) WHERE "group" <> '';
CREATE INDEX resources_list ON resources (
    "group", resource, namespace, name, cluster, waiting,
    etcd_key, version, kind, created_ms, synced_ms, revision, object_bytes, flag
);
CREATE INDEX resources_uid ON resources ((id >> 14) & 63, uid);
CREATE INDEX resources_node ON resources ((id >> 14) & 63, (object ->> '$.spec.nodeName'))
    WHERE "group" = '' AND resource = 'pods';
CREATE TRIGGER resources_insert AFTER INSERT ON resources BEGIN
    INSERT INTO resource_labels SELECT (new.id >> 14) & 63, key, value, new.id FROM json_each(new.labels);
    INSERT INTO resource_totals VALUES (new."group", new.resource, new.cluster, new.waiting, 1)
        ON CONFLICT DO UPDATE SET row_count = row_count + 1;
END;
CREATE TRIGGER resources_update AFTER UPDATE OF labels ON resources WHEN new.labels <> old.labels BEGIN
    DELETE FROM resource_labels WHERE stripe = (old.id >> 14) & 63 AND resource_id = old.id
        AND (name, value) IN (SELECT key, value FROM json_each(old.labels));
    INSERT INTO resource_labels SELECT (new.id >> 14) & 63, key, value, new.id FROM json_each(new.labels);
END;
CREATE TRIGGER resources_delete AFTER DELETE ON resources BEGIN
    DELETE FROM resource_labels WHERE stripe = (old.id >> 14) & 63 AND resource_id = old.id
        AND (name, value) IN (SELECT key, value FROM json_each(old.labels));
    UPDATE resource_totals SET row_count = row_count - 1
        WHERE ("group", resource, cluster, waiting) = (old."group", old.resource, old.cluster, old.waiting);
    DELETE FROM resource_totals
        WHERE ("group", resource, cluster, waiting, row_count) = (old."group", old.resource, old.cluster, old.waiting, 0);
END;
COMMIT;
