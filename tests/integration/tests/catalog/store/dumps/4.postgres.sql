SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE EXTENSION IF NOT EXISTS pg_trgm WITH SCHEMA public;
CREATE FUNCTION public.count_resources() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    INSERT INTO resource_totals AS total
        SELECT "group", resource, cluster, waiting, CASE TG_OP WHEN 'INSERT' THEN count(*) ELSE -count(*) END
        FROM changed GROUP BY 1, 2, 3, 4
        ON CONFLICT ("group", resource, cluster, waiting) DO UPDATE SET row_count = total.row_count + excluded.row_count;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM resource_totals
            WHERE row_count = 0 AND ("group", resource, cluster) IN (SELECT "group", resource, cluster FROM changed);
    END IF;
    RETURN NULL;
END $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.catalog_feeds (
    cluster text NOT NULL COLLATE pg_catalog."C",
    timeline bigint DEFAULT 0 NOT NULL,
    revision bigint DEFAULT 0 NOT NULL,
    row_count bigint DEFAULT 0 NOT NULL,
    flagged_count bigint DEFAULT 0 NOT NULL,
    object_bytes bigint DEFAULT 0 NOT NULL,
    history_bytes bigint DEFAULT 0 NOT NULL,
    horizon_ms bigint DEFAULT 0 NOT NULL,
    horizon_timeline bigint DEFAULT 0 NOT NULL,
    horizon_revision bigint DEFAULT 0 NOT NULL,
    deletions_timeline bigint DEFAULT 0 NOT NULL,
    deletions_revision bigint DEFAULT 0 NOT NULL,
    state text NOT NULL
);
CREATE TABLE public.catalog_kinds (
    cluster text NOT NULL COLLATE pg_catalog."C",
    "group" text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    discovery text NOT NULL
);
CREATE TABLE public.catalog_meta (
    name text NOT NULL COLLATE pg_catalog."C",
    value text NOT NULL
);
CREATE TABLE public.change_log (
    "position" bigint NOT NULL,
    first_position bigint NOT NULL,
    time_ms bigint NOT NULL,
    bytes bigint NOT NULL,
    object_bytes bigint NOT NULL,
    cluster text NOT NULL COLLATE pg_catalog."C",
    "group" text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    alias boolean NOT NULL,
    entries text
);
CREATE TABLE public.change_versions (
    id bigint NOT NULL,
    time_ms bigint NOT NULL,
    "group" text NOT NULL COLLATE pg_catalog."C",
    version text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    cluster text NOT NULL COLLATE pg_catalog."C",
    namespace text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    owner_uid text NOT NULL COLLATE pg_catalog."C",
    uid text NOT NULL COLLATE pg_catalog."C",
    etcd_key text NOT NULL COLLATE pg_catalog."C",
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
    object json NOT NULL
);
CREATE SEQUENCE public.change_versions_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.change_versions_id_seq OWNED BY public.change_versions.id;
CREATE TABLE public.resource_history (
    id bigint NOT NULL,
    ended_timeline bigint NOT NULL,
    ended_revision bigint NOT NULL,
    ended_ms bigint NOT NULL,
    removed boolean NOT NULL,
    "group" text NOT NULL COLLATE pg_catalog."C",
    version text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    cluster text NOT NULL COLLATE pg_catalog."C",
    namespace text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    owner_uid text NOT NULL COLLATE pg_catalog."C",
    uid text NOT NULL COLLATE pg_catalog."C",
    etcd_key text NOT NULL COLLATE pg_catalog."C",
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
    object json NOT NULL
);
CREATE SEQUENCE public.resource_history_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.resource_history_id_seq OWNED BY public.resource_history.id;
CREATE TABLE public.resource_totals (
    "group" text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    cluster text NOT NULL COLLATE pg_catalog."C",
    waiting boolean NOT NULL,
    row_count bigint NOT NULL
);
CREATE TABLE public.resources (
    id bigint NOT NULL,
    "group" text NOT NULL COLLATE pg_catalog."C",
    version text NOT NULL COLLATE pg_catalog."C",
    resource text NOT NULL COLLATE pg_catalog."C",
    kind text NOT NULL COLLATE pg_catalog."C",
    cluster text NOT NULL COLLATE pg_catalog."C",
    namespace text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    owner_uid text NOT NULL COLLATE pg_catalog."C",
    uid text NOT NULL COLLATE pg_catalog."C",
    resource_version text GENERATED ALWAYS AS ((revision)::text) STORED,
    created_at timestamp with time zone GENERATED ALWAYS AS (to_timestamp(((created_ms)::double precision / (1000.0)::double precision))) STORED,
    synced_at timestamp with time zone GENERATED ALWAYS AS (to_timestamp(((synced_ms)::double precision / (1000.0)::double precision))) STORED,
    deleted_at timestamp with time zone GENERATED ALWAYS AS (to_timestamp(((deleted_ms)::double precision / (1000.0)::double precision))) STORED,
    events jsonb,
    event_resource_versions jsonb,
    etcd_key text NOT NULL COLLATE pg_catalog."C",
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
    object json NOT NULL,
    node text GENERATED ALWAYS AS (
CASE
    WHEN (("group" = ''::text) AND (resource = 'pods'::text)) THEN (object #>> '{spec,nodeName}'::text[])
    ELSE NULL::text
END) STORED,
    event_name text GENERATED ALWAYS AS (
CASE
    WHEN (("group" = ''::text) AND (resource = 'events'::text)) THEN (object #>> '{involvedObject,name}'::text[])
    ELSE NULL::text
END) STORED,
    event_uid text GENERATED ALWAYS AS (
CASE
    WHEN (("group" = ''::text) AND (resource = 'events'::text)) THEN (object #>> '{involvedObject,uid}'::text[])
    ELSE NULL::text
END) STORED
)
WITH (fillfactor='80');
ALTER TABLE ONLY public.resources ALTER COLUMN object SET COMPRESSION lz4;
CREATE SEQUENCE public.resources_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.resources_id_seq OWNED BY public.resources.id;
ALTER TABLE ONLY public.change_versions ALTER COLUMN id SET DEFAULT nextval('public.change_versions_id_seq'::regclass);
ALTER TABLE ONLY public.resource_history ALTER COLUMN id SET DEFAULT nextval('public.resource_history_id_seq'::regclass);
ALTER TABLE ONLY public.resources ALTER COLUMN id SET DEFAULT nextval('public.resources_id_seq'::regclass);
INSERT INTO public.catalog_feeds VALUES ('site-a', 2, 4, 3, 1, 316, 1438, 3, 1, 3, 1, 3, '{"cluster":"site-a","source":"etcd","alias":"primary","local":false,"position":{"timeline":2,"revision":4},"fill":null,"problem":null,"lastContactMs":4,"timelineReason":"","timelineStart":null,"watchedFrom":0,"etcdClusterId":"","kubernetesVersion":null,"excludedResources":[],"scopeFingerprint":"","excludedNamespaces":[],"link":null,"resume":{"identity":"x"}}');
INSERT INTO public.catalog_kinds VALUES ('site-a', '', 'pods', '{"resource":{"group":"","resource":"pods"},"kind":"Pod","singular":"","namespaced":true,"versions":[],"sameInAllVersions":false,"shortNames":[],"categories":[]}');
INSERT INTO public.catalog_meta VALUES ('schema_version', '4');
INSERT INTO public.catalog_meta VALUES ('redaction', '{"rules":"1","step":"done"}');
INSERT INTO public.change_log VALUES (1798576431325706995, 1798576431325706995, 0, 0, 0, '', '', '', false, NULL);
INSERT INTO public.change_log VALUES (1798576432056815778, 1798576432056815776, 1798576432056, 320, 334, 'site-a', '', 'pods', false, '[["/registry/pods/shop/web",null,[1,1]],["/registry/pods/shop/gone",null,[1,2]],["/registry/pods/shop/gone",[1,2],null]]');
INSERT INTO public.change_log VALUES (1798576432078399487, 1798576432078399487, 1798576432078, 236, 70, 'site-a', '', 'nodes', false, '[["/registry/nodes//n1",null,[2,4]]]');
INSERT INTO public.change_log VALUES (1798576432078399488, 1798576432078399488, 1798576432078, 241, 284, 'site-a', '', 'pods', false, '[["/registry/pods/shop/web",[1,1],[2,2]]]');
INSERT INTO public.change_log VALUES (1798576432078399489, 1798576432078399489, 1798576432078, 248, 104, 'site-a', 'batch', 'jobs', false, '[["/registry/jobs.batch/shop/later",null,[2,3]]]');
INSERT INTO public.change_log VALUES (1798576432078399490, 1798576432078399490, 1798576432078, 200, 0, 'site-a', '', '', true, NULL);
INSERT INTO public.resource_history VALUES (1, 1, 3, 3, true, '', 'v1', 'pods', 'PODS', 'site-a', 'shop', 'gone', '', 'uid-pods/shop/gone', '/registry/pods/shop/gone', 1, 2, 0, 0, 3, NULL, false, NULL, '', NULL, 96, '{}', '{"metadata":{"name":"gone","namespace":"shop","resourceVersion":"2","uid":"uid-pods/shop/gone"}}');
INSERT INTO public.resource_history VALUES (2, 2, 2, 5000, false, '', 'v1', 'pods', 'PODS', 'site-a', 'shop', 'web', '', 'uid-pods/shop/web', '/registry/pods/shop/web', 1, 1, 0, 0, 3, NULL, false, NULL, '', NULL, 142, '{"app": "old"}', '{"metadata":{"labels":{"app":"old"},"name":"web","namespace":"shop","resourceVersion":"1","uid":"uid-pods/shop/web"},"spec":{"nodeName":"n1"}}');
INSERT INTO public.resource_totals VALUES ('batch', 'jobs', 'site-a', true, 1);
INSERT INTO public.resource_totals VALUES ('', 'nodes', 'site-a', false, 1);
INSERT INTO public.resource_totals VALUES ('', 'pods', 'site-a', false, 1);
INSERT INTO public.resources VALUES (2, 'batch', 'v1', 'jobs', 'JOBS', 'site-a', 'shop', 'later', '', 'uid-jobs.batch/shop/later', DEFAULT, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, '/registry/jobs.batch/shop/later', 2, 3, 0, 0, 5000, NULL, true, NULL, '', 'undecodable', 104, '{}', '{"metadata":{"name":"later","namespace":"shop","resourceVersion":"3","uid":"uid-jobs.batch/shop/later"}}', DEFAULT, DEFAULT, DEFAULT);
INSERT INTO public.resources VALUES (3, '', 'v1', 'nodes', 'NODES', 'site-a', '', 'n1', '', 'uid-nodes//n1', DEFAULT, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, '/registry/nodes//n1', 2, 4, 0, 0, 5000, NULL, false, NULL, '', NULL, 70, '{}', '{"metadata":{"name":"n1","resourceVersion":"4","uid":"uid-nodes//n1"}}', DEFAULT, DEFAULT, DEFAULT);
INSERT INTO public.resources VALUES (1, '', 'v1', 'pods', 'PODS', 'site-a', 'shop', 'web', 'owner', 'uid-pods/shop/web', DEFAULT, DEFAULT, DEFAULT, DEFAULT, NULL, NULL, '/registry/pods/shop/web', 2, 2, 1, 1000, 5000, 2000, false, false, 'a rule', NULL, 142, '{"app": "web"}', '{"metadata":{"labels":{"app":"web"},"name":"web","namespace":"shop","resourceVersion":"2","uid":"uid-pods/shop/web"},"spec":{"nodeName":"n1"}}', DEFAULT, DEFAULT, DEFAULT);
SELECT pg_catalog.setval('public.change_versions_id_seq', 1, false);
SELECT pg_catalog.setval('public.resource_history_id_seq', 2, true);
SELECT pg_catalog.setval('public.resources_id_seq', 3, true);
ALTER TABLE ONLY public.catalog_feeds
    ADD CONSTRAINT catalog_feeds_pkey PRIMARY KEY (cluster);
ALTER TABLE ONLY public.catalog_kinds
    ADD CONSTRAINT catalog_kinds_pkey PRIMARY KEY (cluster, "group", resource);
ALTER TABLE ONLY public.catalog_meta
    ADD CONSTRAINT catalog_meta_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.change_log
    ADD CONSTRAINT change_log_pkey PRIMARY KEY ("position");
ALTER TABLE ONLY public.change_versions
    ADD CONSTRAINT change_versions_pkey PRIMARY KEY (id);
ALTER TABLE public.resource_history
    ADD CONSTRAINT resource_history_object_check CHECK (
CASE
    WHEN (starts_with((object)::text, '{'::text) AND (strpos((object)::text, (chr(92) || 'u'::text)) = 0)) THEN true
    ELSE (jsonb_typeof((object)::jsonb) = 'object'::text)
END) NOT VALID;
ALTER TABLE ONLY public.resource_history
    ADD CONSTRAINT resource_history_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.resource_totals
    ADD CONSTRAINT resource_totals_pkey PRIMARY KEY ("group", resource, cluster, waiting);
ALTER TABLE public.resources
    ADD CONSTRAINT resources_object_check CHECK (
CASE
    WHEN (starts_with((object)::text, '{'::text) AND (strpos((object)::text, (chr(92) || 'u'::text)) = 0)) THEN true
    ELSE (jsonb_typeof((object)::jsonb) = 'object'::text)
END) NOT VALID;
ALTER TABLE ONLY public.resources
    ADD CONSTRAINT resources_pkey PRIMARY KEY (id);
CREATE INDEX change_log_age ON public.change_log USING btree (time_ms, bytes);
CREATE INDEX change_versions_age ON public.change_versions USING btree (time_ms, object_bytes);
CREATE INDEX change_versions_key ON public.change_versions USING btree (cluster, etcd_key, timeline, revision);
CREATE INDEX history_age ON public.resource_history USING btree (cluster, removed, ended_ms, id);
CREATE UNIQUE INDEX history_key ON public.resource_history USING btree (cluster, etcd_key, timeline, revision);
CREATE INDEX history_object ON public.resource_history USING btree (cluster, "group", resource, namespace, name, timeline, revision);
CREATE INDEX history_owner ON public.resource_history USING btree (owner_uid, cluster) WHERE (removed AND (owner_uid <> ''::text));
CREATE INDEX history_removed ON public.resource_history USING btree (namespace, name, cluster, "group", resource) WHERE removed;
CREATE INDEX resources_all ON public.resources USING btree (namespace, name, cluster, "group", resource, waiting);
CREATE INDEX resources_created ON public.resources USING btree ("group", resource, created_ms);
CREATE INDEX resources_event_name ON public.resources USING btree (event_name) WHERE (("group" = ''::text) AND (resource = 'events'::text));
CREATE INDEX resources_event_uid ON public.resources USING btree (event_uid) WHERE (("group" = ''::text) AND (resource = 'events'::text));
CREATE UNIQUE INDEX resources_key ON public.resources USING btree (cluster, etcd_key);
CREATE INDEX resources_labels ON public.resources USING gin (labels jsonb_path_ops);
CREATE INDEX resources_list ON public.resources USING btree ("group", resource, namespace, name, cluster, waiting);
CREATE INDEX resources_name ON public.resources USING btree (name, "group", resource);
CREATE INDEX resources_node ON public.resources USING btree (node, namespace, name, cluster) WHERE (("group" = ''::text) AND (resource = 'pods'::text));
CREATE INDEX resources_owner ON public.resources USING btree (owner_uid, cluster) WHERE (owner_uid <> ''::text);
CREATE INDEX resources_uid ON public.resources USING btree (uid, cluster);
CREATE INDEX resources_version ON public.resources USING btree ("group", resource, version, substr(etcd_key, 1, 1)) WHERE ("group" <> ''::text);
CREATE TRIGGER resources_delete AFTER DELETE ON public.resources REFERENCING OLD TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.count_resources();
CREATE TRIGGER resources_insert AFTER INSERT ON public.resources REFERENCING NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.count_resources();
