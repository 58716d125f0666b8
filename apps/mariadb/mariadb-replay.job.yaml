# yaml-language-server: $schema=../../schemas/job.json
# Runs on a newly initialized server. A rerun is safe, because the dump replaces what exists.
apiVersion: windlass/v1
kind: Job
name: mariadb-replay
description: Replays the dump in the volume `dump`, and sets the user's password from the vault.
context: exec
service: mariadb
timeout: 6h
script: |
  set -eu
  export MYSQL_PWD="$MARIADB_ROOT_PASSWORD"
  # A failed statement is not printed, because it may contain data or a password.
  replay() {
    mariadb --user=root --default-character-set=utf8mb4 --max-allowed-packet=1G --comments --skip-print-query-on-error "$@"
  }
  [ -s /dump/latest/databases.sql ] || { echo 'cannot replay: /dump/latest contains no dump' >&2; exit 1; }

  # Binary values are twice as long in a dump. The limit returns to its default at the next start.
  replay --execute='SET GLOBAL max_allowed_packet = 1073741824'
  replay mysql </dump/latest/accounts.sql
  replay --execute='FLUSH PRIVILEGES'
  replay </dump/latest/databases.sql

  # The dump contains the password that the user had at the time of the backup.
  password=$(printf %s "$MARIADB_PASSWORD" | sed "s/[\\\\']/\\\\&/g")
  printf "SET sql_mode = ''; ALTER USER '%s'@'%%' IDENTIFIED BY '%s';\n" "$MARIADB_USER" "$password" | replay
  echo "replayed $(du -sk /dump/latest | cut -f1) KiB"
