// Debian's MariaDB, which behaves like the official image: user 999, a dash shell, the MARIADB_* and MYSQL_* variables
// and their _FILE forms, init scripts behind a temporary server on the usual socket, and a health check that logs in
// with an account whose password is in the data directory.
import type { ImageRecipe } from './debian-image.ts';
import { chooseEntrypoint, NAME_SUFFIX, READ_FILE_VARIABLES, RUN_INIT_SCRIPTS } from './entrypoint.ts';

const ENTRYPOINT = String.raw`#!/bin/bash
set -eo pipefail
[[ $1 != -* ]] || set -- mariadbd "$@"
[[ $1 = mariadbd || $1 = mysqld ]] || exec "$@"
${READ_FILE_VARIABLES}
${RUN_INIT_SCRIPTS}
read_file_variables {MARIADB,MYSQL}_{ROOT_PASSWORD,DATABASE,USER,PASSWORD}
for name in ROOT_PASSWORD RANDOM_ROOT_PASSWORD DATABASE USER PASSWORD; do
  export "MARIADB_$name=$(printenv MARIADB_$name || printenv MYSQL_$name)"
done
if [ $UID = 0 ]; then
  chown -R mysql: /var/lib/mysql
  exec gosu mysql "$0" "$@"
fi
[ ! -d /var/lib/mysql/mysql ] || exec "$@"

[ -z "$MARIADB_RANDOM_ROOT_PASSWORD" ] || MARIADB_ROOT_PASSWORD=$(cat /proc/sys/kernel/random/uuid)
if [ -z "$MARIADB_ROOT_PASSWORD$MARIADB_ALLOW_EMPTY_ROOT_PASSWORD$MYSQL_ALLOW_EMPTY_PASSWORD" ]; then
  echo 'error: MARIADB_ROOT_PASSWORD is not set' >&2
  exit 1
fi
quote() { printf %s "$1" | sed "s/[\\\\']/\\\\&/g"; }
mariadb-install-db --datadir=/var/lib/mysql --auth-root-authentication-method=normal --cross-bootstrap --skip-test-db
"$@" --skip-networking &
server=$!
until MYSQL_PWD= mariadb --user=root --execute='SELECT 1' >/dev/null 2>&1; do
  kill -0 $server
  sleep 0.2
done
health=$(cat /proc/sys/kernel/random/uuid)
printf '[mariadb-client]\nuser=healthcheck\npassword=%s\n' "$health" >/var/lib/mysql/.my-healthcheck.cnf
{
  echo "SET sql_mode = ANSI_QUOTES;"
  echo "DROP USER IF EXISTS root@'127.0.0.1', root@'::1';"
  echo "SET PASSWORD FOR root@localhost = PASSWORD('$(quote "$MARIADB_ROOT_PASSWORD")');"
  echo "GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$(quote "$MARIADB_ROOT_PASSWORD")' WITH GRANT OPTION;"
  for host in 127.0.0.1 ::1 localhost; do echo "CREATE USER healthcheck@'$host' IDENTIFIED BY '$health';"; done
  [ -z "$MARIADB_DATABASE" ] || echo "CREATE DATABASE \"$MARIADB_DATABASE\";"
  if [[ $MARIADB_USER && $MARIADB_PASSWORD ]]; then
    echo "CREATE USER '$MARIADB_USER'@'%' IDENTIFIED BY '$(quote "$MARIADB_PASSWORD")';"
    [ -z "$MARIADB_DATABASE" ] || echo "GRANT ALL ON \"$MARIADB_DATABASE\".* TO '$MARIADB_USER'@'%';"
  fi
} | MYSQL_PWD= mariadb --user=root
sql() { MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb --user=root $MARIADB_DATABASE; }
run_init_scripts
kill $server
wait $server
exec "$@"
`;

const HEALTHCHECK = `#!/bin/sh
exec mariadb --defaults-extra-file=/var/lib/mysql/.my-healthcheck.cnf --host=127.0.0.1 --execute='SELECT 1'
`;

export const MARIADB_IMAGE: ImageRecipe = {
  tag: `windlass-test-apps/mariadb${NAME_SUFFIX}:10.11`,
  packages: ['mariadb-server-core', 'mariadb-client', 'dash', 'coreutils', 'sed', 'bash', 'gosu', 'findutils', 'pwgen'],
  user: { name: 'mysql', id: 999, home: '/var/lib/mysql', folders: ['/var/lib/mysql', '/run/mysqld'] },
  files: {
    '/etc/mysql/my.cnf': '[mariadbd]\nskip-name-resolve\ncharacter-set-server=utf8mb4\n',
    '/usr/local/bin/docker-entrypoint.sh': chooseEntrypoint('mariadb', ENTRYPOINT),
    '/docker-entrypoint-initdb.d/.keep': '',
    '/usr/local/bin/healthcheck.sh': HEALTHCHECK,
  },
  instructions: [
    'ENV LANG=C.UTF-8',
    'VOLUME /var/lib/mysql',
    'EXPOSE 3306',
    'ENTRYPOINT ["docker-entrypoint.sh"]',
    'CMD ["mariadbd"]',
  ],
};
