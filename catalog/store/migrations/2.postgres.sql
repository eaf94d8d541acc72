-- Schema 2 lets PostgreSQL update an object without touching an index (a heap-only tuple). That needs free space in the row's page,
-- and no index over the column `object`.

DROP INDEX resources_node, resources_event_name, resources_event_uid;

ALTER TABLE resources SET (fillfactor = 80);

ALTER TABLE resources
    ADD node text GENERATED ALWAYS AS
        (CASE WHEN "group" = '' AND resource = 'pods' THEN object #>> '{spec,nodeName}' END) STORED,
    ADD event_name text GENERATED ALWAYS AS
        (CASE WHEN "group" = '' AND resource = 'events' THEN object #>> '{involvedObject,name}' END) STORED,
    ADD event_uid text GENERATED ALWAYS AS
        (CASE WHEN "group" = '' AND resource = 'events' THEN object #>> '{involvedObject,uid}' END) STORED;

CREATE INDEX resources_node ON resources (node, namespace, name, cluster) WHERE "group" = '' AND resource = 'pods';
CREATE INDEX resources_event_name ON resources (event_name) WHERE "group" = '' AND resource = 'events';
CREATE INDEX resources_event_uid ON resources (event_uid) WHERE "group" = '' AND resource = 'events';
