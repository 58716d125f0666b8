// Debian's MariaDB, laid out like the official image as far as apps/mariadb relies on it: user 999, a dash shell, the
// MARIADB_* variables, and a health check that logs in with an account whose password is in the data directory.
import type { ImageRecipe } from './debian-image.ts';

const ENTRYPOINT = String.raw`#!/bin/sh
set -eu
if [ "$1" = mariadbd ] && [ ! -d /var/lib/mysql/mysql ]; then
  quote() { printf %s "$1" | sed "s/[\\\\']/\\\\&/g"; }
  mariadb-install-db --datadir=/var/lib/mysql --auth-root-authentication-method=normal --cross-bootstrap --skip-test-db
  mariadbd --skip-networking &
  server=$!
  until mariadb --user=root --execute='SELECT 1' >/dev/null 2>&1; do
    kill -0 $server
    sleep 0.2
  done
  health=$(cat /proc/sys/kernel/random/uuid)
  printf '[client]\nuser=healthcheck\npassword=%s\n' "$health" >/var/lib/mysql/.my-healthcheck.cnf
  mariadb --user=root <<SQL
DROP USER IF EXISTS root@'127.0.0.1', root@'::1';
SET PASSWORD FOR root@localhost = PASSWORD('$(quote "$MARIADB_ROOT_PASSWORD")');
CREATE USER healthcheck@'127.0.0.1' IDENTIFIED BY '$health';
CREATE DATABASE $MARIADB_DATABASE;
CREATE USER '$MARIADB_USER'@'%' IDENTIFIED BY '$(quote "$MARIADB_PASSWORD")';
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%';
SQL
  kill $server
  wait $server
fi
exec "$@"
`;

const HEALTHCHECK = `#!/bin/sh
exec mariadb --defaults-extra-file=/var/lib/mysql/.my-healthcheck.cnf --host=127.0.0.1 --execute='SELECT 1'
`;

export const MARIADB_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/mariadb:10.11',
  packages: ['mariadb-server-core', 'mariadb-client', 'dash', 'coreutils', 'sed'],
  user: { name: 'mysql', id: 999, home: '/var/lib/mysql', folders: ['/var/lib/mysql', '/run/mysqld'] },
  files: {
    '/etc/mysql/my.cnf': '[mariadbd]\nskip-name-resolve\ncharacter-set-server=utf8mb4\n',
    '/usr/local/bin/docker-entrypoint.sh': ENTRYPOINT,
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
