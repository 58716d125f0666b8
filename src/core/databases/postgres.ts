// The scripts (the "recipe") that inspect, dump and restore a server of PostgreSQL's official image, or of an image
// that is built on it.

import {
  type ClientCommand,
  type ClientInput,
  findSetting,
  type Setting,
  withVariables,
} from '../opened-backup/client-commands.ts';
import { PostgresEditor } from './postgres-editor.ts';
import { POSTGRES_EXTENSION_SCRIPTS } from './postgres-extensions.ts';
import { PostgresScanner } from './postgres-scanner.ts';
import type { Recipe } from './recipe.ts';
import { PostgresDigester } from './schema-digest.ts';

// The port and the socket are read from postmaster.pid, which has them wherever they were configured. The tools run as
// the owner of the data, which `peer` authentication needs, and whose ID differs between Debian and Alpine. With the client
// encoding SQL_ASCII, the server converts nothing, so each database is dumped and replayed in its own encoding, whatever
// `client_encoding` the server, a database or the role sets.
const prelude = String.raw`
PGUSER=$(setting POSTGRES_USER)
[ -n "$PGUSER" ] || PGUSER=postgres
PGPASSWORD=$(setting POSTGRES_PASSWORD PGPASSWORD)
unset PGHOST PGHOSTADDR PGSERVICE
export PGUSER PGPASSWORD PGDATABASE=postgres PGAPPNAME=windlass PGCONNECT_TIMEOUT=30 PGCLIENTENCODING=SQL_ASCII
export PGOPTIONS='-c statement_timeout=0 -c client_min_messages=error -c log_statement=none'
pid= as_owner= pid_file=$(setting PGDATA)/postmaster.pid
if [ -r "$pid_file" ]; then
  { read -r pid; read -r _; read -r _; read -r PGPORT; read -r PGHOST; } <"$pid_file" || :
  export PGPORT PGHOST
  if [ "$(id -u)" = 0 ] && gosu postgres id >/dev/null 2>&1; then as_owner='gosu postgres'; fi
fi
sql() { $as_owner psql -qXtAw -F ' ' -v ON_ERROR_STOP=1 -v VERBOSITY=terse "$@"; }
in_each_database() {
  oids=$(sql -c 'SELECT oid FROM pg_database WHERE datallowconn AND datconnlimit <> -2 AND datname <> $$template0$$')
  for oid in $oids; do
    database=$(sql -c "SELECT datname FROM pg_database WHERE oid = $oid")
    [ -z "$database" ] || printf '%s\n' "$1" | (export PGDATABASE="$database"; sql)
  done
}
is_ready() {
  addresses=$(sql -c 'SHOW listen_addresses') && { [ -n "$addresses" ] || [ "$pid" = 1 ]; }
}
`;

// The image trusts local connections, so only a login at the container's own address tests the password.
const inspect = `
command -v pg_dumpall >/dev/null || { echo 'the image has no pg_dumpall' >&2; exit 127; }
pg_isready -q -t 30 || obstacle 'the server does not accept connections'
[ "$(sql -c 'SHOW is_superuser')" = on ] || obstacle 'POSTGRES_USER and POSTGRES_PASSWORD give no superuser access'
is_ready || obstacle 'the server is still being initialized'
[ -n "$(setting POSTGRES_PASSWORD)" ] || [ "$(setting POSTGRES_HOST_AUTH_METHOD)" = trust ] ||
  obstacle 'without POSTGRES_PASSWORD, the image cannot initialize a server for the replay'
directory=$(sql -c 'SHOW data_directory')
[ ! -L "$directory/pg_wal" ] || obstacle 'its write-ahead log is outside the data directory'
printf 'directory %s\\n' "$(cd "$directory" && pwd -P)"
sql <<'SQL'
SELECT 'version', split_part(current_setting('server_version'), ' ', 1);
SELECT 'bytes', sum(pg_database_size(oid)) FROM pg_database;
SELECT 'obstacle it is older than PostgreSQL 11' WHERE current_setting('server_version_num')::int < 110000;
SELECT 'obstacle it is a standby' WHERE pg_is_in_recovery();
SELECT 'obstacle it has tablespaces' FROM pg_tablespace WHERE spcname NOT IN ('pg_default', 'pg_global');
SELECT 'obstacle one of its databases allows no connections' FROM pg_database WHERE NOT datallowconn AND datname <> 'template0';
SELECT 'subscription', encode(textsend(datname), 'hex'), encode(textsend(subname), 'hex'), subslotname IS NOT NULL
FROM pg_subscription JOIN pg_database d ON d.oid = subdbid ORDER BY 2, 3;
SQL
in_each_database "SELECT 'obstacle a dump with the extension', extname, 'cannot be replayed' FROM pg_extension
  WHERE extname IN ('timescaledb', 'citus', 'pglogical', 'pg_cron', 'age');"
read -r host </proc/sys/kernel/hostname
while read -r address names; do
  case " $names " in *" $host "*)
    if (export PGCONNECT_TIMEOUT=3; sql -h "$address" -c '' </dev/null 2>/dev/null); then echo 'login owner'; fi
    break
  esac
done </etc/hosts
`;

// A partition's rows count for the partitioned table, because a replay may route them to another partition. To plan a
// count, the server reads the functions in the table's indexes, which may need a search path. The first generated
// statement sets one.
const tables = String.raw`
rows="'0'"
[ "$*" != count ] || rows="format('count(*) FROM ONLY %s', c.oid::regclass)"
[ "$*" != columns ] || rows=c.relnatts
in_each_database "SET search_path = pg_catalog;
WITH RECURSIVE roots AS (
  SELECT oid, oid AS root FROM pg_class WHERE relkind IN ('r', 'p') AND NOT relispartition
  UNION ALL SELECT inhrelid, root FROM roots JOIN pg_inherits ON inhparent = roots.oid
    JOIN pg_class c ON c.oid = inhrelid AND c.relispartition
), names AS (
  SELECT c.oid, encode(textsend(concat_ws('.', current_database(), nspname, relname)), 'hex') AS hex
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema'
)
SELECT CASE row_number() OVER () WHEN 1 THEN (
  SELECT 'SET search_path = pg_catalog, ' || string_agg(quote_ident(nspname), ', ' ORDER BY nspname <> 'public')
  FROM pg_namespace WHERE nspname !~ '^pg_'
) END, format('SELECT %L, %L, %s', own.hex, CASE WHEN d.objid IS NULL THEN top.hex ELSE '-' END, $rows)
FROM pg_class c JOIN roots ON roots.oid = c.oid JOIN names own ON own.oid = c.oid JOIN names top ON top.oid = root
  LEFT JOIN pg_depend d ON d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e'
WHERE c.relkind = 'r' \gexec"
`;

// Only with --clean does the dump have the owner, locale and settings of the databases `postgres` and `template1`.
// The server's messages are kept in English, so that `lockTimeout` matches them.
const dump = `
PGOPTIONS="$PGOPTIONS -c lc_messages=C"
$as_owner pg_dumpall -w --clean --if-exists --quote-all-identifiers --lock-wait-timeout=600000`;

const lockHolders = `
sql <<'SQL'
WITH RECURSIVE holders(pid) AS (
  SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity WHERE application_name = 'windlass' AND wait_event_type = 'Lock'
  UNION SELECT unnest(pg_blocking_pids(pid)) FROM holders
)
SELECT host(client_addr),
  CASE WHEN state LIKE 'idle%' AND state_change < now() - interval '5 seconds' THEN 'idle' ELSE 'busy' END
FROM holders JOIN pg_stat_activity USING (pid) WHERE client_addr IS NOT NULL;
SQL
`;

// The loop edits the part of the dump that precedes the databases: the connected role can be neither dropped nor
// created, and needs its password before the next connection. The number of lines stays the same, because psql reports
// an error by its line. ANALYZE evaluates the expressions of indexes and may fail, which costs only statistics.
const replay = String.raw`
PGOPTIONS="$PGOPTIONS -c synchronous_commit=off -c default_transaction_read_only=off -c array_nulls=on"
sql <<'SQL'
SELECT format('ALTER DATABASE %I IS_TEMPLATE false', datname), format('DROP DATABASE %I', datname)
FROM pg_database WHERE datname NOT IN ('postgres', 'template0', 'template1') \gexec
SQL
others="FROM pg_roles WHERE oid >= 16384 AND rolname <> current_user \gexec"
in_each_database "SELECT format('REASSIGN OWNED BY %I TO CURRENT_USER', rolname), format('DROP OWNED BY %I', rolname) $others"
printf '%s\n' "SELECT format('DROP ROLE %I', rolname) $others" | sql
own=$(printf %s "$PGUSER" | sed 's/"/""/g')
{
  while IFS= read -r line; do
    case $line in
      'DROP ROLE IF EXISTS "'*'";' | "CREATE ROLE \"$own\";") echo ;;
      '-- PostgreSQL database dump') break ;;
      *) printf '%s\n' "$line" ;;
    esac
  done
  if [ "$*" = owner ] && [ -n "$PGPASSWORD" ]; then
    printf "ALTER ROLE CURRENT_USER PASSWORD '%s';" "$(printf %s "$PGPASSWORD" | sed "s/'/''/g")"
  fi
  echo
  cat
} | sql -o /dev/null -f -
in_each_database 'ANALYZE;' || :
sql -c CHECKPOINT
`;

function listPsqlCommands(input: ClientInput): readonly ClientCommand[] {
  const user = findSetting(input, 'POSTGRES_USER', 'POSTGRESQL_USERNAME');
  const password = findSetting(input, 'POSTGRES_PASSWORD', 'POSTGRESQL_PASSWORD');
  const initial = findSetting(input, 'POSTGRES_DB', 'POSTGRESQL_DATABASE');
  const build = (database: Setting | undefined, secret: Setting | undefined): readonly string[] =>
    withVariables(
      {
        PGUSER: user?.literal ? undefined : user,
        PGDATABASE: database?.literal ? undefined : database,
        PGPASSWORD: secret,
      },
      [
        'psql',
        ...(user && !user.literal ? [] : ['-U', user?.literal ?? 'postgres']),
        ...(database?.literal ? ['-d', database.literal] : []),
      ],
    );
  // The first database may have been dropped or renamed since the server was initialized.
  return [initial, { expansion: 'postgres', literal: 'postgres' }].flatMap((database) => [
    { command: build(database, undefined) },
    ...(password ? [{ command: build(database, password) }] : []),
    // `peer` authentication goes by the account in the container.
    { command: build(database, undefined), user: 'postgres' },
  ]);
}

/** Without a network, a server cannot listen on the live server's addresses or reach the archive of its write-ahead log. */
const ISOLATED_SETTINGS = ['listen_addresses=localhost', 'logging_collector=off', 'archive_mode=off'];

export const POSTGRES: Recipe = {
  products: [
    {
      names: ['postgres', 'postgis', 'pgvector', 'pgvecto-rs', 'pgautoupgrade'],
      traits: ['server', 'dumped', 'storage'],
    },
    { names: ['postgresql'], traits: ['server', 'storage'] },
    { names: ['timescaledb'], ending: '(?:-ha)?', traits: ['server', 'storage'] },
  ],
  isBuiltOnOfficialImage: ({ mounts, sets }) =>
    mounts(/^\/var\/lib\/postgresql/) && sets(/^POSTGRES_(?:PASSWORD|HOST_AUTH)/),
  dumpEffect: 'starts by dropping every database that it holds, on the server that runs it',
  isUpgradedByRequest: true,
  mayArchiveLog: true,
  listIsolationArgs: ([first = '']) =>
    /^(?:postgres$|-)/.test(first) ? ISOLATED_SETTINGS.flatMap((setting) => ['-c', setting]) : [],
  listClientCommands: listPsqlCommands,
  loginTest: ['-w', '-c', 'SELECT 1'],
  startingError: /starting up|not yet accepting|shutting down|Is the server running/,
  findDataDirectory: (environment) => environment['PGDATA'] || '/var/lib/postgresql/data',
  settingsFiles: '*.conf */*.conf *.crt */*.crt *.key */*.key *.pem */*.pem *.crl */*.crl',
  logins: ['owner'],
  prelude,
  scripts: { ready: 'is_ready', inspect, tables, dump, lockHolders, replay, ...POSTGRES_EXTENSION_SCRIPTS },
  errorLine: /^psql:<stdin>:(\d+): (?!INFO:|WARNING:)/,
  // The tool sets a timeout only for the statements that lock the tables.
  lockTimeout: /canceling statement due to statement timeout/,
  createScanner: (listener) => new PostgresScanner(listener),
  createDigester: () => new PostgresDigester(),
  createEditor: (skipsFailed) => new PostgresEditor(skipsFailed),
};
