// A PostgreSQL database with extreme values, and with definitions that work but that a plain dump cannot replay.
import { type Application, type ColumnType, type Dice, generateTable } from './random-table.ts';

const quote = (text: string): string => `'${text.replaceAll("'", "''")}'`;
const column = (type: string, extremes: readonly string[], random?: (dice: Dice) => string): ColumnType => ({
  type,
  extremes: extremes.map(quote),
  ...(random && { random: (dice) => quote(random(dice)) }),
});
const SPECIAL = ['NaN', 'Infinity', '-Infinity', '-0'];
const ENDLESS = ['infinity', '-infinity'];
const randomTime = (dice: Dice): string => `${1_000 + dice.roll(9_000)}-03-28 02:30:00.${dice.digits(6)}`;

const TYPES: readonly ColumnType[] = [
  column('smallint', ['-32768', '32767']),
  column('integer', ['-2147483648', '2147483647']),
  column('bigint', ['-9223372036854775808', '9223372036854775807'], (dice) => dice.digits(18)),
  column('numeric', [...SPECIAL, '1e1000', '1e-1000', '1.500'], (dice) => `${dice.digits(40)}.${dice.digits(40)}`),
  {
    ...column('real', [...SPECIAL, '3.4028235e38', '1e-45', '123456.78'], (dice) => dice.float(37)),
    shown: 'float4send(?)',
  },
  {
    ...column('float8', [...SPECIAL, '1.7976931348623157e308', '5e-324'], (dice) => dice.float(307)),
    shown: 'float8send(?)',
  },
  column('money', ['-92233720368547758.08', '92233720368547758.07']),
  column('boolean', ['true', 'false']),
  column('text', ['', '\\.', '\\N', '\n\\.\n'], (dice) => dice.text()),
  column('varchar(40)', [' ', 'trailing  '], (dice) => dice.text()),
  column('char(3)', ['', '🍵🍵🍵']),
  column('bytea', ['', '\\x00', '\\x5c2e0a'], (dice) => `\\x${dice.hex(300)}`),
  column('date', [...ENDLESS, '4713-01-01 BC', '5874897-12-31', '0001-02-03']),
  column('timestamp', [...ENDLESS, '4713-01-01 BC', '294276-12-31 23:59:59.999999'], randomTime),
  column('timestamptz', [...ENDLESS, '1880-01-01 00:00:00+00:53:28'], randomTime),
  column('time', ['00:00', '24:00', '23:59:59.999999']),
  column('timetz', ['00:00+15:59', '24:00-15:59']),
  column('interval', ['178000000 years', '-178000000 years', '-1 mon +1 day -00:00:00.000001', '-1 day -1 hour']),
  column('uuid', ['0'.repeat(32), 'f'.repeat(32)], (dice) => dice.hex(16)),
  column('json', ['null', '{"a": 1,  "a": 1e999}', '"\\u0000"'], (dice) => JSON.stringify([dice.text()])),
  column('jsonb', ['null', '[1.10, 1e100]'], (dice) => JSON.stringify({ [dice.text()]: dice.text() })),
  column('inet', ['::ffff:1.2.3.4/120', '0.0.0.0/0']),
  column('cidr', ['::/0', '10.0.0.0/8']),
  column('macaddr', ['ff:ff:ff:ff:ff:ff']),
  column('varbit', ['', '0', '000101']),
  column('int[]', ['{}', '[-2:-1]={1,NULL}', '{{1,2},{3,4}}']),
  column('text[]', ['{NULL,"NULL","",",","\\\\"}']),
  column('tstzrange', ['empty', '(,)', '[-infinity,2020-01-01)']),
  { ...column('point', ['(NaN,Infinity)'], (dice) => `(${dice.float(300)},${dice.float(9)})`), shown: 'point_send(?)' },
  column('tsvector', ['', "'it''s':1A,16383"]),
  column('mood', ['', 'NULL']),
  column('pair', ['(,)', '("",1)']),
  column('hstore', ['', '"a"=>NULL, ""=>"\\\\"']),
  column('citext', ['MiXed']),
];

// Each function finds what it calls through the search path. Schema `archive` has a decoy for one of them.
const DEFINITIONS = `
CREATE SCHEMA tools; CREATE SCHEMA archive;
CREATE EXTENSION unaccent SCHEMA tools; CREATE EXTENSION earthdistance CASCADE;
CREATE FUNCTION archive.fold(text) RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT 'decoy' $$;
CREATE FUNCTION tools.fold(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT lower(unaccent($1))';
CREATE FUNCTION archive.plain(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT fold($1)';
CREATE FUNCTION unmarked(text) RETURNS text LANGUAGE sql AS 'SELECT fold($1)';
CREATE FUNCTION fixed() RETURNS text LANGUAGE sql SET search_path = archive AS $$ SELECT fold('') $$;
CREATE FUNCTION is_word(text) RETURNS boolean LANGUAGE sql AS $$ SELECT fold($1) <> '' $$;
CREATE FUNCTION atomic() RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT 1; SELECT 2; END;
CREATE DOMAIN word AS text CHECK (is_word(VALUE));
CREATE TABLE zones (name text PRIMARY KEY); INSERT INTO zones VALUES ('north');
CREATE FUNCTION is_zone(text) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN EXISTS (SELECT FROM zones WHERE name = $1); END';
CREATE TABLE people (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name word, latitude float8 DEFAULT 1,
  zone text REFERENCES zones CONSTRAINT known_zone CHECK (is_zone(zone)),
  folded text GENERATED ALWAYS AS (archive.plain(name)) STORED
);
COMMENT ON CONSTRAINT known_zone ON people IS 'it''s known';
INSERT INTO people (name, zone) VALUES ('Zoë', 'north');
CREATE TABLE visits (day int, zone text CHECK (is_zone(zone)), id serial, PRIMARY KEY (day, id)) PARTITION BY RANGE (day);
CREATE TABLE visits0 PARTITION OF visits FOR VALUES FROM (0) TO (10);
CREATE INDEX ON visits (zone); INSERT INTO visits VALUES (1, 'north');
CREATE VIEW names AS SELECT id, name FROM people GROUP BY id;
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM people;
CREATE FUNCTION total() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT count FROM public.totals';
CREATE MATERIALIZED VIEW doubled AS SELECT 2 * total() AS twice;
SELECT current_setting('server_version_num')::int < 170000 AS is_old \\gset
\\if :is_old
  CREATE INDEX ON people (unmarked(name));
  CREATE INDEX ON people USING gist (ll_to_earth(latitude, 0));
  CREATE UNIQUE INDEX ON people (archive.plain(name));
  CREATE MATERIALIZED VIEW words AS SELECT is_word(name), is_zone(zone) FROM people;
\\endif
CREATE TABLE numbers AS SELECT generate_series(1, 150000) AS n; ANALYZE numbers;
CREATE MATERIALIZED VIEW joined AS SELECT count(*) FROM numbers a JOIN numbers b USING (n);
ALTER DATABASE wide SET parallel_setup_cost = 0; ALTER DATABASE wide SET parallel_tuple_cost = 0;
ALTER DATABASE wide SET min_parallel_table_scan_size = 0; ALTER DATABASE wide SET work_mem = '64MB';
GRANT SELECT (name), INSERT ON people TO clerk WITH GRANT OPTION; GRANT USAGE ON SCHEMA tools TO clerk;
SET ROLE clerk; GRANT INSERT ON people TO PUBLIC; RESET ROLE;
REVOKE EXECUTE ON FUNCTION total FROM PUBLIC; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO clerk;
ALTER TABLE people ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON people USING (name = current_user);
CREATE UNLOGGED TABLE audit (tag text);
CREATE FUNCTION record_change() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.audit VALUES (tg_tag); END';
CREATE EVENT TRIGGER changes ON ddl_command_end EXECUTE FUNCTION record_change();
`;

const CONTENTS = `
SELECT * FROM people; SELECT * FROM visits; SELECT * FROM names, doubled, joined; SELECT * FROM audit;
SELECT sequencename, last_value FROM pg_sequences ORDER BY 1;
SELECT oid::regprocedure::text, md5(pg_get_functiondef(oid)), proacl FROM pg_proc WHERE oid >= 16384 AND prokind = 'f' ORDER BY 1;
SELECT relname, relkind, relispopulated, relrowsecurity, relacl, pg_get_viewdef(oid), pg_get_indexdef(oid)
  FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY 1;
SELECT conrelid::regclass::text, conname, pg_get_constraintdef(oid), convalidated, conislocal, obj_description(oid)
  FROM pg_constraint WHERE oid >= 16384 ORDER BY 1, 2;
SELECT attname, attacl FROM pg_attribute WHERE attrelid = 'people'::regclass ORDER BY attnum;
SELECT nspname, nspacl FROM pg_namespace WHERE nspname !~ '^pg_' ORDER BY 1;
SELECT defaclacl FROM pg_default_acl; SELECT * FROM pg_policies; SELECT evtname, evtenabled FROM pg_event_trigger;
`;

const connect = '\\connect wide\n';

export const POSTGRES_APPLICATION: Application = {
  connect,
  generate(dice) {
    const table = generateTable('extremes', TYPES, '?', dice);
    const settings = [
      "search_path = '$user', public, tools",
      `DateStyle = ${dice.pick(['German', "'SQL, DMY'"])}`,
      `IntervalStyle = ${dice.pick(['sql_standard', 'iso_8601'])}`,
      `TimeZone = ${dice.pick(["'+05:45'", "'-11'"])}`,
      'extra_float_digits = -3',
    ];
    return {
      fill: `DROP DATABASE IF EXISTS wide; DROP ROLE IF EXISTS clerk; CREATE ROLE clerk; CREATE DATABASE wide;
${settings.map((setting) => `ALTER DATABASE wide SET ${setting};`).join('\n')}
${connect}CREATE EXTENSION hstore; CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('', 'NULL'); CREATE TYPE pair AS (name text, amount int);
${table.fill}${DEFINITIONS}`,
      contents: `${connect}${table.contents}${CONTENTS}`,
    };
  },
  generateLossy: () => [],
  use: `CREATE TABLE visits1 PARTITION OF visits FOR VALUES FROM (10) TO (20); INSERT INTO visits VALUES (11, 'north');
SELECT lo_from_bytea(0, 'new'); ALTER ROLE clerk PASSWORD 'rotated';`,
  migrate: 'CREATE INDEX ON people (zone);',
  violate: `CREATE FUNCTION public.same(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT $1';
CREATE TABLE broken (n int CONSTRAINT broken_check CHECK (same(n) > 0)); INSERT INTO broken VALUES (1), (2);
CREATE UNIQUE INDEX broken_key ON broken (same(n)); COMMENT ON INDEX broken_key IS 'one of each';
CREATE OR REPLACE FUNCTION public.same(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 0';`,
  skipped: [/^CREATE UNIQUE INDEX "broken_key"/, /^COMMENT ON INDEX/, /VALIDATE CONSTRAINT broken_check/],
};
