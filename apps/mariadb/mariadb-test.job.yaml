# yaml-language-server: $schema=../../schemas/job.json
apiVersion: windlass/v1
kind: Job
name: mariadb-test
description: Logs in over the network with the password from the vault, and reads every table of the database.
service: mariadb
volumes: []
timeout: 10m
delete_policy: succeeded
script: |
  set -eu
  export MYSQL_PWD="$MARIADB_PASSWORD"
  query() {
    mariadb --host=mariadb --user="$MARIADB_USER" --connect-timeout=5 --default-character-set=utf8mb4 \
      --batch --raw --skip-column-names "$MARIADB_DATABASE"
  }
  query >/tmp/queries <<'SQL'
  SELECT CONCAT('SELECT COUNT(*) FROM `', REPLACE(table_name, '`', '``'), '`;') FROM information_schema.tables
  WHERE table_schema = DATABASE() AND table_type <> 'VIEW';
  SQL
  query </tmp/queries >/dev/null
  echo "read $(wc -l </tmp/queries) tables"
