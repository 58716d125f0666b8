// The scripts (the "recipes") that inspect, dump and restore a server of the official MariaDB and MySQL images.
//
// The dump tools round FLOAT values. A second connection could read the exact values, but not from the dump's snapshot.
// A backup tests values and not column types, or it would also stop a server whose FLOAT columns hold only short
// numbers.

import {
  type ClientCommand,
  type ClientInput,
  findSetting,
  type Setting,
  withVariables,
} from '../opened-backup/client-commands.ts';
import { MysqlEditor } from './mysql-editor.ts';
import { MysqlScanner } from './mysql-scanner.ts';
import type { Recipe } from './recipe.ts';
import { MysqlDigester } from './schema-digest.ts';

// MariaDB 11 has only the new names of the tools, and early versions of 10 only the old ones.
const prelude = `
client=$(command -v mariadb || command -v mysql) && dumper=$(command -v mariadb-dump || command -v mysqldump) ||
  { echo 'the image has neither mariadb-dump nor mysqldump' >&2; exit 127; }
MYSQL_PWD=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
export MYSQL_PWD
unset MYSQL_HOST MARIADB_HOST
user=$(setting MARIADB_USER MYSQL_USER)
user_password=$(setting MARIADB_PASSWORD MYSQL_PASSWORD)
connection='--user=root --host=localhost --default-character-set=utf8mb4 --max-allowed-packet=1G'
sql() { "$client" $connection --batch --raw --skip-column-names "$@"; }
supports() { "$1" --help | grep -e "$2" >/dev/null; }
quote() { printf "CONCAT(_utf8mb4 x'60', REPLACE(%s, _utf8mb4 x'60', _utf8mb4 x'6060'), _utf8mb4 x'60')" "$1"; }
system="('mysql', 'sys', 'information_schema', 'performance_schema')"
own_databases="information_schema.schemata WHERE schema_name NOT IN $system AND schema_name NOT LIKE '#mysql50#%'"
own_tables="information_schema.tables WHERE table_schema NOT IN $system AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')"
unsafe_tables="$own_tables AND engine NOT IN ('InnoDB', 'MEMORY')"
is_ready() {
  is_local=$(sql -e 'SELECT @@skip_networking + 0') &&
    { [ "$is_local" = 0 ] || grep -q -e '^mariadbd$' -e '^mysqld$' /proc/1/comm; }
}
`;

// A MariaDB whose system tables are older than itself works, but lists neither events nor routines, so its dump fails.
// A disabled event scheduler gives the same error, which an upgrade would not cure.
const inspect = `
[ -z "$(setting MARIADB_RANDOM_ROOT_PASSWORD MYSQL_RANDOM_ROOT_PASSWORD)" ] ||
  obstacle 'the root password is random, so there is no superuser access'
[ -n "$MYSQL_PWD$(setting MARIADB_ALLOW_EMPTY_ROOT_PASSWORD MYSQL_ALLOW_EMPTY_PASSWORD)" ] ||
  obstacle 'the container has no root password, so there is no superuser access'
answer=$(sql -e "SELECT CONCAT('rights ', Super_priv, Select_priv) FROM mysql.user WHERE CONCAT(User, '@', Host) = CURRENT_USER()" 2>&1) || :
case $answer in
  *'rights YY'*) ;;
  *'ERROR 20'*) obstacle 'the server does not accept connections' ;;
  *) obstacle "the container's root password gives no superuser access" ;;
esac
is_ready || obstacle 'the server is still being initialized'
[ -z "$(sql -e 'SHOW REPLICA STATUS' 2>/dev/null)" ] || obstacle 'it is a replica'
answer=$(sql -e "SELECT VERSION(); SHOW FUNCTION STATUS WHERE Db = ''; SHOW EVENTS FROM mysql" 2>&1) ||
  case $answer in *MariaDB*)
    { my_print_defaults --mysqld; tr '\\0' '\\n' </proc/1/cmdline; } 2>/dev/null | grep -qi '^--event.scheduler=disabled' ||
      obstacle 'its system tables lack a run of mariadb-upgrade; set MARIADB_AUTO_UPGRADE=1 in its environment'
  esac
directory=$(sql -e 'SELECT @@datadir')
printf 'directory %s\\n' "$(cd "$directory" && pwd -P)"
sql -e "SELECT 'version', SUBSTRING_INDEX(VERSION(), '-', 1);
SELECT 'bytes', COALESCE(SUM(data_length + index_length), 0) FROM $own_tables;
SELECT DISTINCT 'locks tables' FROM $unsafe_tables;
SELECT 'obstacle InnoDB has files outside the data directory' FROM (
  SELECT @@innodb_data_home_dir AS folder UNION SELECT @@innodb_log_group_home_dir UNION SELECT @@innodb_undo_directory
) folders WHERE folder LIKE '/%' AND LOCATE(@@datadir, CONCAT(folder, '/')) <> 1;
SELECT DISTINCT CONCAT('obstacle a dump with the storage engine ', engine, ' cannot be replayed') FROM $own_tables
  AND engine NOT IN ('InnoDB', 'MyISAM', 'Aria', 'MEMORY', 'CSV')"
supports "$dumper" --dump-history ||
  sql -e "SELECT DISTINCT 'obstacle this version cannot dump the history of tables' FROM $own_tables AND table_type <> 'BASE TABLE'"
if sql --host=127.0.0.1 -e 'DO 1' 2>/dev/null; then echo 'login root'; fi
if [ -n "$user" ] && (MYSQL_PWD=$user_password; sql --user="$user" -e 'DO 1' 2>/dev/null); then echo 'login user'; fi
`;

const tables = String.raw`
hex="HEX(CONCAT(table_schema, '.', table_name))"
if [ "$*" = columns ]; then
  sql -e "SELECT $hex, $hex, COUNT(*) FROM information_schema.columns WHERE table_schema NOT IN $system GROUP BY 1, 2"
  exit
fi
if [ "$*" != count ]; then sql -e "SELECT $hex, $hex, 0 FROM $own_tables"; exit; fi
queries=$(sql -e "SELECT CONCAT('SELECT ''', $hex, ' ', $hex, ''', COUNT(*) FROM ', $(quote table_schema), '.',
  $(quote table_name), IF(table_type = 'BASE TABLE', ';', ' FOR SYSTEM_TIME ALL;')) FROM $own_tables")
printf '%s\n' "$queries" | sql
`;

// The tables that the servers and their plugins keep in the database `mysql`. Nothing but its name marks such a table.
const SYSTEM_TABLES = [
  'user|db|host|global_priv|global_grants|(tables|columns|procs|proxies)_priv|roles_mapping|role_edges|default_roles',
  'event|proc|func|plugin|component|servers|transaction_registry|(general|slow)_log|(engine|server)_cost',
  '(innodb_)?(table|index|column)_stats|backup_(history|progress|sbt_history)|masking_dictionaries|column_masking_policy',
  'help_(category|keyword|relation|topic)|password_(history|reuse_check_history)',
  '(time_zone|(gtid|slave|replication|wsrep|spider|ndb|audit_log|firewall)_).*',
].join('|');

// Looks for values that a dump would change. The tools dump each value as the text that a client sees, which is not
// always exact, and no option helps. `find_changed` takes a condition that selects columns, and an SQL expression that
// builds the test for one column, with `?` for its name. If the server cannot cast to FLOAT, every FLOAT column counts
// as changed.
const inexact = String.raw`
find_changed() {
  queries=$(sql -e "SET group_concat_max_len = 1048576;
    SELECT CONCAT('SELECT 1 FROM ', $(quote table_schema), '.', $(quote table_name),
      IF((CAST(table_schema AS BINARY), CAST(table_name AS BINARY)) IN (SELECT table_schema, table_name FROM $own_tables
        AND table_type <> 'BASE TABLE'), ' FOR SYSTEM_TIME ALL', ''),
      ' WHERE ', GROUP_CONCAT(REPLACE($2, '?', $(quote column_name)) SEPARATOR ' OR '), ' LIMIT 1;')
    FROM information_schema.columns
    WHERE $1 AND extra NOT LIKE '%L GENERATED%' AND extra NOT LIKE '%STORED GENERATED%'
      AND (CAST(table_schema AS BINARY), CAST(table_name AS BINARY)) IN (SELECT table_schema, table_name FROM $own_tables)
    GROUP BY table_schema, table_name, CAST(table_schema AS BINARY), CAST(table_name AS BINARY)")
  [ -n "$queries" ] || return 0
  if [ "$3" = needs-cast ] && ! sql -e 'DO CAST(1 AS FLOAT)' 2>/dev/null; then echo 1; return; fi
  printf '%s\n' "$queries" | sql
}
misplaced=$(sql -e "SELECT 1 FROM information_schema.tables
  WHERE table_schema = 'mysql' AND table_type <> 'VIEW' AND table_name NOT REGEXP '^(${SYSTEM_TABLES})$'")
if [ -n "$misplaced" ]; then echo 'a dump would lack your own tables in the database mysql; move them to another database'; exit; fi
policies=$(sql -e "SHOW TABLES FROM mysql LIKE 'column_masking_policy'")
[ -z "$policies" ] || policies=$(sql -e 'SELECT 1 FROM mysql.column_masking_policy LIMIT 1')
if [ -n "$policies" ]; then echo 'a dump would lack its masking policies'; exit; fi
rounded=$(find_changed "data_type = 'float'" "'CAST(CONCAT(?) AS FLOAT) <> ?'" needs-cast)
if [ -n "$rounded" ]; then echo 'a dump would round its FLOAT values to six digits; a DOUBLE column is dumped exactly'; exit; fi
garbled=$(find_changed "character_set_name NOT LIKE 'utf%' AND character_set_name NOT IN ('latin1', 'binary')"   "CONCAT('CAST(CONVERT(CONVERT(? USING utf8mb4) USING ', character_set_name, ') AS BINARY) <> CAST(? AS BINARY)')" -)
if [ -n "$garbled" ]; then echo 'a dump would change text that does not convert to UTF-8 and back'; exit; fi
unnamed=$(find_changed "data_type IN ('enum', 'set') AND character_set_name = 'utf8mb4' AND column_type LIKE '%?%'" \
  "'HEX(CONVERT(? USING utf8)) <> HEX(?)'" -)
if [ -n "$unnamed" ]; then echo 'a dump would lose the ENUM or SET values that have an emoji'; exit; fi
retyped=$(find_changed "data_type = 'json'" "'CAST(CAST(CONCAT(?) AS JSON) AS BINARY) <> CAST(? AS BINARY)'" -)
[ -z "$retyped" ] || echo 'a dump would change numbers in its JSON values'
`;

// Of the system tables only rows are dumped, because a newer server has its own definitions. The image's own accounts
// stay as it creates them, because the health check and the replay log in with them. The time zones precede the databases,
// whose events may name one. A snapshot covers only InnoDB, so any other table needs a lock.
const dump = String.raw`
options="$connection --hex-blob --quote-names --no-tablespaces"
if supports "$dumper" --set-gtid-purged; then options="$options --set-gtid-purged=OFF"; fi
dump_system_rows() {
  found=$(sql -e "SELECT table_name FROM information_schema.tables
    WHERE table_schema = 'mysql' AND table_type = 'BASE TABLE' AND FIND_IN_SET(table_name, '$1')")
  for table in $found; do echo "DELETE FROM $table WHERE $2;"; done
  "$dumper" $options --no-create-info --skip-triggers --skip-lock-tables --skip-add-locks --skip-disable-keys \
    --complete-insert --replace --where="$2" mysql $found
}
echo 'USE mysql;'
dump_system_rows global_priv,user,global_grants "NOT (User IN ($image_accounts) OR User = 'root' AND Host = 'localhost')"
dump_system_rows db,tables_priv,columns_priv,procs_priv,proxies_priv,roles_mapping,role_edges,default_roles,servers,plugin,func,component TRUE
dump_system_rows time_zone,time_zone_name,time_zone_transition,time_zone_transition_type,time_zone_leap_second TRUE
echo 'FLUSH PRIVILEGES;'
unsafe=$(sql -e "SELECT COUNT(*) FROM $unsafe_tables")
if [ "$unsafe" = 0 ]; then options="$options --single-transaction"; else options="$options --lock-all-tables"; fi
if supports "$dumper" --dump-history; then options="$options --dump-history"; fi
databases=$(sql -e "SELECT schema_name FROM $own_databases ORDER BY 1")
[ -z "$databases" ] || printf '%s\n' "$databases" | {
  while IFS= read -r database; do set -- "$@" "$database"; done
  "$dumper" $options --routines --events --databases -- "$@"
}
`;

// Without a plugin or the performance schema, the server does not say who holds a table's lock. The candidates are the
// sessions that have kept a transaction or a statement open. If there is none, a sleeping one has run LOCK TABLES.
// That may be any of them, so none is reported as idle in a transaction.
const lockHolders = `
waits="COALESCE(state, '') LIKE 'Waiting for %'"
sessions='FROM information_schema.processlist'
blocked=$(sql -e "SELECT 1 $sessions WHERE user = 'root' AND host = 'localhost' AND $waits")
[ -n "$blocked" ] || exit 0
list() {
  sql -e "SELECT CONCAT(LEFT(host, LENGTH(host) - LOCATE(':', REVERSE(host))), IF($2, ' idle', ' busy'))
    $sessions WHERE host LIKE '%:%' AND time >= 5 AND NOT $waits AND $1"
}
holders=$(list "(command IN ('Query', 'Execute') OR id IN (SELECT trx_mysql_thread_id FROM information_schema.innodb_trx))" \\
  "command = 'Sleep'")
if [ -n "$holders" ]; then printf '%s\\n' "$holders"; else list "command = 'Sleep'" FALSE; fi
`;

// Turns strict checks off for the replay. The dumped server accepted every table and row, perhaps before a setting
// became stricter or while a check was off. Each kind and version of server has only some of these settings.
const SESSION = `
relaxed=$(sql -e "SHOW SESSION VARIABLES WHERE Variable_name IN ('innodb_strict_mode', 'check_constraint_checks',
  'max_statement_time', 'sql_require_primary_key', 'sql_generate_invisible_primary_key', 'restrict_fk_on_non_standard_key')")
session="SET sql_log_bin = 0, foreign_key_checks = 0, autocommit = 1 /*M!100304 , system_versioning_alter_history = KEEP */"
session="$session$(printf %s "$relaxed" | sed 's/^[a-z_]*/, & = 0 /; s/ = 0 .*/ = 0/')"
if supports "$client" --print-query-on-error; then connection="$connection --skip-print-query-on-error"; fi
execute() { sql --binary-mode --comments --init-command="$session" >/dev/null; }
`;

// The event scheduler is turned off, because events would change rows before they are counted. The packet limit is
// raised, because binary values are twice as long in a dump. Both settings last until the server restarts. A failed
// statement is not printed, because it may hold data or a password.
const replay = String.raw`${SESSION}
sql -e 'SET GLOBAL event_scheduler = OFF' 2>/dev/null || :
sql -e 'SET GLOBAL max_allowed_packet = 1073741824, GLOBAL log_bin_trust_function_creators = 1'
drops=$(sql -e "SELECT CONCAT('DROP DATABASE ', $(quote schema_name), ';') FROM $own_databases")
printf '%s\n' "$drops" | execute
execute
escape() { printf %s "$1" | sed "s/'/''/g"; }
set_password() {
  printf "SET sql_mode = 'NO_BACKSLASH_ESCAPES';\nALTER USER IF EXISTS '%s'@'%%' IDENTIFIED BY '%s';\n" \
    "$(escape "$1")" "$(escape "$2")" | sql --binary-mode
}
for login; do
  if [ "$login" = root ]; then set_password root "$MYSQL_PWD"; elif [ -n "$user" ] && [ -n "$user_password" ]; then set_password "$user" "$user_password"; fi
done
`;

function listMysqlCommands(clients: readonly string[], input: ClientInput): readonly ClientCommand[] {
  const find = (name: string): Setting | undefined => findSetting(input, `MARIADB_${name}`, `MYSQL_${name}`);
  const root = { expansion: 'root', literal: 'root' };
  const user = find('USER');
  const logins: readonly { readonly account: Setting; readonly password?: Setting | undefined }[] = [
    { account: root, password: find('ROOT_PASSWORD') },
    ...(user ? [{ account: user, password: find('PASSWORD') }] : []),
    ...(find('ROOT_PASSWORD') ? [{ account: root }] : []),
  ];
  const database = find('DATABASE')?.literal;
  return clients.flatMap((client) =>
    logins.flatMap(({ account, password }) =>
      [...(database ? [['-D', database]] : []), []].map((selection) => ({
        command: withVariables(
          { MYSQL_PWD: password },
          [client, ...(account.literal ? ['-u', account.literal] : []), ...selection],
          account.literal ? '' : ` -u "${account.expansion}"`,
        ),
      })),
    ),
  );
}

const DATA_FOLDER = /^\/var\/lib\/mysql$/;

const SHARED = {
  dumpEffect: 'deletes the accounts of the server that runs it, and then drops and recreates every table',
  isUpgradedByRequest: false,
  mayArchiveLog: false,
  listIsolationArgs: () => [],
  loginTest: ['-e', 'SELECT 1'],
  startingError: /ERROR 200[23]/,
  logins: ['root', 'user'],
  findDataDirectory: () => '/var/lib/mysql',
  scripts: { ready: 'is_ready', inspect, tables, dump, lockHolders, replay, execute: `${SESSION}execute`, inexact },
  errorLine: /^ERROR \d+ (?:\(\w+\) )?at line (\d+)/,
  lockTimeout: /^ERROR 1205 |: 1205: |\(1205\)$/,
  createScanner: (listener) => new MysqlScanner(listener),
  createDigester: () => new MysqlDigester(),
  createEditor: (skipsFailed) => new MysqlEditor(skipsFailed),
} satisfies Partial<Recipe>;

export const MARIADB: Recipe = {
  ...SHARED,
  products: [{ names: ['mariadb'], ending: '(?:-aria)?', traits: ['server', 'dumped', 'storage'] }],
  isBuiltOnOfficialImage: ({ image, mounts, sets }) =>
    mounts(DATA_FOLDER) && (image.includes('mariadb') || sets(/^MARIADB_ROOT_/)),
  // MariaDB 11 has only the new name of the client, and early versions of 10 only the old one.
  listClientCommands: (input) => listMysqlCommands(['mariadb', 'mysql'], input),
  settingsFiles: 'my.cnf .my.cnf *.pem',
  prelude: `${prelude}image_accounts="'healthcheck', 'mariadb.sys'"`,
};

export const MYSQL: Recipe = {
  ...SHARED,
  products: [
    { names: ['mysql'], ending: '(?:-server)?', traits: ['server', 'dumped', 'storage'] },
    { names: ['percona'], ending: '(?:-server)?', traits: ['server', 'storage'] },
  ],
  isBuiltOnOfficialImage: ({ image, mounts }) => mounts(DATA_FOLDER) && /mysql|percona/.test(image),
  listClientCommands: (input) => listMysqlCommands(['mysql', 'mariadb'], input),
  settingsFiles: 'mysqld-auto.cnf *.pem',
  prelude: `${prelude}image_accounts="'mysql.sys', 'mysql.session', 'mysql.infoschema'"`,
};
