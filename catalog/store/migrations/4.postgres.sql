-- Schema 4 speeds up fills and totals.

-- The type json has checked the syntax. Only a Unicode escape can still fail a query, so other objects are not parsed again.
ALTER TABLE resources DROP CONSTRAINT resources_object_check;
ALTER TABLE resources ADD CONSTRAINT resources_object_check CHECK (
    CASE WHEN starts_with(object::text, '{') AND strpos(object::text, chr(92) || 'u') = 0 THEN TRUE
    ELSE jsonb_typeof(object::jsonb) = 'object' END
) NOT VALID;

-- The history must accept every row of resources.
ALTER TABLE resource_history DROP CONSTRAINT resource_history_object_check;
ALTER TABLE resource_history ADD CONSTRAINT resource_history_object_check CHECK (
    CASE WHEN starts_with(object::text, '{') AND strpos(object::text, chr(92) || 'u') = 0 THEN TRUE
    ELSE jsonb_typeof(object::jsonb) = 'object' END
) NOT VALID;

-- LZ4 compresses large objects several times as fast as the default. It needs PostgreSQL 14, built with LZ4.
DO $$
BEGIN
    EXECUTE 'ALTER TABLE resources ALTER object SET COMPRESSION lz4';
EXCEPTION WHEN syntax_error OR feature_not_supported THEN NULL;
END $$;

-- The number of rows of each resource. No update changes a row's entry.
CREATE TABLE resource_totals (
    "group" text COLLATE "C" NOT NULL,
    resource text COLLATE "C" NOT NULL,
    cluster text COLLATE "C" NOT NULL,
    waiting boolean NOT NULL,
    row_count bigint NOT NULL,
    PRIMARY KEY ("group", resource, cluster, waiting)
);
INSERT INTO resource_totals SELECT "group", resource, cluster, waiting, count(*) FROM resources GROUP BY 1, 2, 3, 4;

CREATE FUNCTION count_resources() RETURNS trigger LANGUAGE plpgsql AS $$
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

CREATE TRIGGER resources_insert AFTER INSERT ON resources REFERENCING NEW TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION count_resources();
CREATE TRIGGER resources_delete AFTER DELETE ON resources REFERENCING OLD TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION count_resources();
