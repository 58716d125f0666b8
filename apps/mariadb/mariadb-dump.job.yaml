# yaml-language-server: $schema=../../schemas/job.json
# An interrupted dump fails the backup and keeps the previous dump.
apiVersion: windlass/v1
kind: Job
name: mariadb-dump
description: Dumps all accounts and databases into the volume `dump`.
context: exec
service: mariadb
timeout: 6h
script: |
  set -eu
  umask 077
  export MYSQL_PWD="$MARIADB_ROOT_PASSWORD"
  dump() { mariadb-dump --user=root --default-character-set=utf8mb4 --max-allowed-packet=1G --hex-blob "$@"; }
  next=/dump/next
  rm -rf "$next"
  mkdir "$next"

  # Only rows are dumped, because a newer server has its own definitions of these tables.
  dump_grants() { dump --no-create-info --skip-triggers --complete-insert --replace "$@"; }
  # The image creates these accounts with new passwords. The health check and the replay depend on them.
  own="User IN ('healthcheck', 'mariadb.sys') OR (User = 'root' AND Host = 'localhost')"
  dump_grants --where="NOT ($own)" mysql global_priv >"$next/accounts.sql"
  dump_grants mysql db tables_priv columns_priv procs_priv proxies_priv roles_mapping servers >>"$next/accounts.sql"

  # A snapshot covers only transactional tables. Any other table needs a lock to be consistent.
  unsafe=$(mariadb --user=root --batch --skip-column-names --execute="
    SELECT COUNT(*) FROM information_schema.tables JOIN information_schema.engines USING (engine)
    WHERE transactions <> 'YES' AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')")
  consistency=--single-transaction
  if [ "$unsafe" != 0 ]; then
    echo "blocking writes during the dump: $unsafe tables are not transactional"
    consistency=--lock-all-tables
  fi
  dump "$consistency" --all-databases --ignore-database=mysql --ignore-database=sys --add-drop-database \
    --routines --events --dump-history >"$next/databases.sql"

  sync "$next"/*.sql
  rm -rf /dump/latest
  mv "$next" /dump/latest
  echo "dumped $(du -sk /dump/latest | cut -f1) KiB"
