// The temporary functions with which a replay of PostgreSQL builds what a plain dump cannot. They end with the session.
// The text has no backslash, because a dump may turn `standard_conforming_strings` off.
//
// One search path for the whole session would be simpler, but a view could then bind to another function of the same
// name. More shared memory is no cure for a failed index either: Swarm ignores `shm_size`, and no size is known to be
// enough.
import { FAILED_MARK } from './recipe.ts';

/**
 * A schema that does not exist. It ends each search path that the replay sets, so that those can be reset afterwards.
 */
const MARK = 'windlass_replay';

// A dump does not say which search path the application uses. The one that is configured for the function's owner, the
// database or the server comes first, then the function's own schema, `public`, and the other schemas.
const FIND_PATH = `
CREATE FUNCTION pg_temp.windlass_path(owner oid, home oid) RETURNS text LANGUAGE sql SET search_path = '' AS $$
  WITH configured AS (
    SELECT coalesce(replace(word[1], '""', '"'), lower(word[2])) AS name, place
    FROM regexp_matches(coalesce(
      (SELECT substr(entry, 13) FROM pg_db_role_setting, unnest(setconfig) entry
        WHERE left(entry, 12) = 'search_path=' AND setrole IN (0, owner)
          AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
        ORDER BY setrole = 0, setdatabase = 0 LIMIT 1),
      (SELECT reset_val FROM pg_settings WHERE name = 'search_path' AND reset_val <> boot_val),
      '$user'
    ), '"((?:[^"]|"")*)"|([^, ]+)', 'g') WITH ORDINALITY AS words (word, place)
  )
  SELECT array_to_string(ARRAY(
    SELECT quote_ident(nspname) FROM pg_namespace n WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
    ORDER BY (SELECT min(place) FROM configured WHERE nspname = CASE name WHEN '$user' THEN pg_get_userbyid(owner) ELSE name END),
      n.oid <> home, nspname <> 'public', n.oid NOT IN (SELECT extnamespace FROM pg_extension), nspname
    LIMIT 50
  ) || '${MARK}'::text, ', ')
$$;
CREATE FUNCTION pg_temp.windlass_path() RETURNS text LANGUAGE sql SET search_path = '' AS $$
  SELECT pg_temp.windlass_path(datdba, 0) FROM pg_database WHERE datname = current_database()
$$;`;

// The search path is set on each function, because from PostgreSQL 17 on, an index or a materialized view ignores that
// of the session. An SQL function that is not marked IMMUTABLE can be in an index only while the server can inline it,
// and a function with its own search path is never inlined. So those functions get their path last.
const SET_PATHS = `
CREATE FUNCTION pg_temp.windlass_set_paths(of_all boolean) RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$
DECLARE found_group record; routine regprocedure;
BEGIN
  FOR found_group IN
    SELECT pg_temp.windlass_path(proowner, pronamespace) AS path, array_agg(p.oid) AS routines
    FROM pg_proc p JOIN pg_language l ON l.oid = prolang
    WHERE p.oid >= 16384 AND pronamespace <> pg_my_temp_schema() AND prokind = 'f' AND lanname NOT IN ('c', 'internal')
      AND (of_all OR lanname <> 'sql' OR provolatile = 'i')
      AND NOT EXISTS (SELECT FROM unnest(proconfig) entry WHERE left(entry, 12) = 'search_path=')
    GROUP BY proowner, pronamespace
  LOOP
    FOREACH routine IN ARRAY found_group.routines LOOP
      EXECUTE format('ALTER FUNCTION %s SET search_path = %s', routine, found_group.path);
    END LOOP;
  END LOOP;
END $$;`;

// A statement that fails is tried again without parallel workers, which share their memory through /dev/shm, of which a
// container has 64 MiB by default. The second try also sets a search path, for the functions that have none yet.
const RUN = `
CREATE FUNCTION pg_temp.windlass_run_alone(command text) RETURNS void LANGUAGE plpgsql
SET search_path = '' SET max_parallel_maintenance_workers = 0 SET max_parallel_workers_per_gather = 0 AS $$
BEGIN
  PERFORM set_config('search_path', pg_temp.windlass_path(), true);
  EXECUTE command;
END $$;
CREATE FUNCTION pg_temp.windlass_run(command text) RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$
BEGIN
  EXECUTE command;
EXCEPTION WHEN OTHERS THEN
  PERFORM pg_temp.windlass_run_alone(command);
END $$;
CREATE TEMPORARY TABLE windlass_failed (place serial, command text, error text);
CREATE FUNCTION pg_temp.windlass_attempt(command text) RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$
BEGIN
  PERFORM pg_temp.windlass_run(command);
EXCEPTION WHEN OTHERS THEN
  INSERT INTO pg_temp.windlass_failed (command, error) VALUES (command, SQLERRM);
END $$;`;

// A dump has each CHECK in place before the rows arrive, but the function of a CHECK may read a table that is still
// empty. So such a CHECK is dropped, and validated once all rows are there.
const DEFER_CHECKS = `
CREATE TEMPORARY TABLE windlass_checks (step int, command text);
CREATE FUNCTION pg_temp.windlass_defer_checks(of_all boolean) RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$
DECLARE deferred record;
BEGIN
  FOR deferred IN
    SELECT conname, pg_get_constraintdef(c.oid) AS definition, obj_description(c.oid, 'pg_constraint') AS remark,
      CASE conrelid WHEN 0 THEN 'DOMAIN ' || contypid::regtype ELSE 'TABLE ' || conrelid::regclass END AS subject
    FROM pg_constraint c
    WHERE contype = 'c' AND c.oid >= 16384 AND convalidated AND coninhcount = 0
      AND NOT EXISTS (SELECT FROM pg_depend WHERE deptype = 'e'
        AND (classid, objid) IN (('pg_class'::regclass, conrelid), ('pg_type'::regclass, contypid)))
      AND (of_all OR conrelid <> 0 AND EXISTS (SELECT FROM pg_depend
        WHERE classid = 'pg_constraint'::regclass AND objid = c.oid AND refclassid = 'pg_proc'::regclass AND refobjid >= 16384))
    ORDER BY c.oid
  LOOP
    INSERT INTO pg_temp.windlass_checks VALUES
      (0, format('ALTER %s DROP CONSTRAINT %I', deferred.subject, deferred.conname)),
      (1, format('ALTER %s ADD CONSTRAINT %I %s NOT VALID', deferred.subject, deferred.conname, deferred.definition)),
      (2, format('COMMENT ON CONSTRAINT %I ON %s IS %L', deferred.conname, regexp_replace(deferred.subject, '^TABLE ', ''), deferred.remark)),
      (3, format('ALTER %s VALIDATE CONSTRAINT %I', deferred.subject, deferred.conname));
  END LOOP;
  FOR deferred IN SELECT command FROM pg_temp.windlass_checks WHERE step = 0 LOOP
    EXECUTE deferred.command;
  END LOOP;
END $$;`;

// Ends the replay of a database. Materialized views that failed are refreshed again for as long as that helps, because
// a dump does not know that one view reads another through a function.
const FINISH = `
CREATE FUNCTION pg_temp.windlass_finish(skips_failed boolean) RETURNS void LANGUAGE plpgsql SET search_path = '' AS $$
DECLARE entry record; failures bigint;
BEGIN
  LOOP
    failures := (SELECT count(*) FROM pg_temp.windlass_failed);
    FOR entry IN DELETE FROM pg_temp.windlass_failed WHERE command LIKE 'REFRESH %' RETURNING command LOOP
      PERFORM pg_temp.windlass_attempt(entry.command);
    END LOOP;
    EXIT WHEN failures = (SELECT count(*) FROM pg_temp.windlass_failed);
  END LOOP;
  FOR entry IN SELECT command FROM pg_temp.windlass_checks WHERE step > 0 ORDER BY step LOOP
    PERFORM pg_temp.windlass_attempt(entry.command);
  END LOOP;
  FOR entry IN SELECT oid::regprocedure AS routine FROM pg_proc
    WHERE oid >= 16384 AND EXISTS (SELECT FROM unnest(proconfig) setting WHERE setting ~ '^search_path=(.*, )?${MARK}$')
  LOOP
    EXECUTE format('ALTER FUNCTION %s RESET search_path', entry.routine);
  END LOOP;
  FOR entry IN SELECT * FROM pg_temp.windlass_failed ORDER BY place LOOP
    RAISE INFO '${FAILED_MARK} %',
      encode(textsend(format('%s (in %s: %s)', left(entry.command, 300), current_database(), left(entry.error, 300))), 'hex');
  END LOOP;
  IF NOT skips_failed AND EXISTS (SELECT FROM pg_temp.windlass_failed) THEN
    RAISE EXCEPTION 'the statements above have failed';
  END IF;
END $$;`;

export const POSTGRES_HELPERS = `${FIND_PATH}${SET_PATHS}${RUN}${DEFER_CHECKS}${FINISH}\n`;
