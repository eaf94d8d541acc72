-- Schema 4 speeds up fills, sorted pages and totals.

-- This index has every column of a sort key or a version filter, so sorting and counting read no row.
DROP INDEX resources_list;
CREATE INDEX resources_list ON resources (
    "group", resource, namespace, name, cluster, waiting,
    etcd_key, version, kind, created_ms, synced_ms, revision, object_bytes, flag
);

-- UIDs, nodes and labels arrive in random order, so a batch would change pages all over their indexes. These indexes start
-- with a stripe, which 16,384 consecutive IDs share. A batch writes to one stripe, and a search looks into each.
CREATE TABLE index_stripes (stripe INTEGER PRIMARY KEY);
WITH RECURSIVE numbers (number) AS (SELECT 0 UNION ALL SELECT number + 1 FROM numbers WHERE number < 63)
INSERT INTO index_stripes SELECT number FROM numbers;

DROP INDEX resources_uid;
CREATE INDEX resources_uid ON resources ((id >> 14) & 63, uid);
DROP INDEX resources_node;
CREATE INDEX resources_node ON resources ((id >> 14) & 63, (object ->> '$.spec.nodeName'))
    WHERE "group" = '' AND resource = 'pods';

DROP TRIGGER resources_insert;
DROP TRIGGER resources_update;
DROP TRIGGER resources_delete;
ALTER TABLE resource_labels RENAME TO old_labels;
CREATE TABLE resource_labels (
    stripe INTEGER NOT NULL,
    name TEXT NOT NULL,
    value TEXT NOT NULL,
    resource_id INTEGER NOT NULL,
    PRIMARY KEY (stripe, name, value, resource_id)
) WITHOUT ROWID;
INSERT INTO resource_labels SELECT (resource_id >> 14) & 63, name, value, resource_id FROM old_labels;
DROP TABLE old_labels;

-- The number of rows of each resource. No update changes a row's entry.
CREATE TABLE resource_totals (
    "group" TEXT NOT NULL,
    resource TEXT NOT NULL,
    cluster TEXT NOT NULL,
    waiting BOOLEAN NOT NULL,
    row_count INTEGER NOT NULL,
    PRIMARY KEY ("group", resource, cluster, waiting)
) WITHOUT ROWID;
INSERT INTO resource_totals SELECT "group", resource, cluster, waiting, count(*) FROM resources GROUP BY 1, 2, 3, 4;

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
