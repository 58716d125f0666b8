// conda-forge's MySQL, which behaves like the official image: user 999, the MYSQL_* variables and their _FILE forms, and
// init scripts behind a temporary server on the usual socket.
import { execFileSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { findServerProgram } from '../../servers.ts';
import { ensureImage } from './debian-image.ts';
import { READ_FILE_VARIABLES, RUN_INIT_SCRIPTS } from './entrypoint.ts';

export const MYSQL = 'windlass-test-apps/mysql:9';

const ENTRYPOINT = String.raw`#!/bin/bash
set -eo pipefail
[[ $1 != -* ]] || set -- mysqld "$@"
[[ $1 = mysqld ]] || exec "$@"
${READ_FILE_VARIABLES}
${RUN_INIT_SCRIPTS}
read_file_variables MYSQL_{ROOT_PASSWORD,DATABASE,USER,PASSWORD}
if [ $UID = 0 ]; then
  chown -R mysql: /var/lib/mysql
  exec gosu mysql "$0" "$@"
fi
[ ! -d /var/lib/mysql/mysql ] || exec "$@"

quote() { printf %s "$1" | sed "s/[\\\\']/\\\\&/g"; }
"$@" --initialize-insecure
"$@" --skip-networking &
server=$!
until MYSQL_PWD= mysql --user=root --execute='SELECT 1' >/dev/null 2>&1; do
  kill -0 $server
  sleep 0.2
done
{
  echo "SET sql_mode = ANSI_QUOTES;"
  echo "ALTER USER root@localhost IDENTIFIED BY '$(quote "$MYSQL_ROOT_PASSWORD")';"
  echo "CREATE USER root@'%' IDENTIFIED BY '$(quote "$MYSQL_ROOT_PASSWORD")';"
  echo "GRANT ALL ON *.* TO root@'%' WITH GRANT OPTION;"
  [ -z "$MYSQL_DATABASE" ] || echo "CREATE DATABASE \"$MYSQL_DATABASE\";"
  if [[ $MYSQL_USER && $MYSQL_PASSWORD ]]; then
    echo "CREATE USER '$MYSQL_USER'@'%' IDENTIFIED BY '$(quote "$MYSQL_PASSWORD")';"
    [ -z "$MYSQL_DATABASE" ] || echo "GRANT ALL ON \"$MYSQL_DATABASE\".* TO '$MYSQL_USER'@'%';"
  fi
} | MYSQL_PWD= mysql --user=root
sql() { MYSQL_PWD=$MYSQL_ROOT_PASSWORD mysql --user=root $MYSQL_DATABASE; }
run_init_scripts
kill $server
wait $server
exec "$@"
`;

export function ensureMysqlImage(): Promise<void> {
  const prefix = dirname(dirname(findServerProgram('mysqld').path));
  return ensureImage({
    tag: MYSQL,
    packages: ['bash', 'dash', 'coreutils', 'sed', 'gosu'],
    user: { name: 'mysql', id: 999, home: '/var/lib/mysql', folders: ['/var/lib/mysql'] },
    files: {
      '/etc/my.cnf': '[mysqld]\nskip-name-resolve\ndatadir=/var/lib/mysql\n',
      '/usr/local/bin/docker-entrypoint.sh': ENTRYPOINT,
      '/docker-entrypoint-initdb.d/.keep': '',
    },
    adjust: (root) => copyInstallation(prefix, root),
    instructions: [
      `ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:${join(prefix, 'bin')}`,
      'ENV LANG=C.UTF-8',
      'VOLUME /var/lib/mysql',
      'EXPOSE 3306',
      'ENTRYPOINT ["docker-entrypoint.sh"]',
      'CMD ["mysqld"]',
    ],
  });
}

/** The programs contain their prefix, so the files keep their paths. */
function copyInstallation(prefix: string, root: string): void {
  const programs = ['mysqld', 'mysql', 'mysqldump'].map((name) => join(prefix, 'bin', name));
  const linked = execFileSync('ldd', programs, { encoding: 'utf8' }).match(/(?<==> )\S+/g) ?? [];
  const libraries = new Set(linked.map((path) => normalize(path)).filter((path) => path.startsWith(prefix)));
  const folders = ['share/mysql', 'lib/plugin'].map((path) => join(prefix, path));
  for (const path of [...programs, ...libraries, ...folders])
    cpSync(path, join(root, path), { recursive: true, dereference: true });
}
