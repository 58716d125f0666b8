// What the entrypoints of the database images share. The constants define bash functions.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** WINDLASS_TEST_ENTRYPOINTS names a folder with `postgres.sh` and `mariadb.sh`, to test under the official scripts. */
export function chooseEntrypoint(server: 'postgres' | 'mariadb', ours: string): string {
  const folder = process.env['WINDLASS_TEST_ENTRYPOINTS'];
  return folder ? readFileSync(join(folder, `${server}.sh`), 'utf8') : ours;
}

/** Images with other entrypoints get other names, so that they do not replace those that another run uses. */
export const NAME_SUFFIX = process.env['WINDLASS_TEST_ENTRYPOINTS'] ? '-official' : '';

export const READ_FILE_VARIABLES = `read_file_variables() {
  for name; do
    path=$(printenv "$name"_FILE) || continue
    [ -z "\${!name}" ] || { echo "error: $name is also given as a file" >&2; exit 1; }
    value=$(cat "$path")
    export "$name=$value"
    unset "$name"_FILE
  done
}`;

/** The entrypoint must define `sql`. */
export const RUN_INIT_SCRIPTS = `run_init_scripts() {
  for script in /docker-entrypoint-initdb.d/*; do
    case $script in
      *.sh) if [ -x "$script" ]; then "$script"; else . "$script"; fi ;;
      *.sql) sql <"$script" ;;
      *.sql.gz) zcat "$script" | sql ;;
    esac
  done
}`;
