// Warns that an extracted dump replaces a whole server, and names the safe way to read from it.
import type { DatabaseKind } from './recipe.ts';

const MYSQL_EFFECT = 'deletes the accounts of the server that runs it, and then drops and recreates every table';

const EFFECTS: Readonly<Record<DatabaseKind, string>> = {
  postgres: 'starts by dropping every database that it holds, on the server that runs it',
  mariadb: MYSQL_EFFECT,
  mysql: MYSQL_EFFECT,
};

export const describeDumpDanger = (
  file: string,
  kind: DatabaseKind,
  archive: { readonly id: string; readonly stack: string },
): readonly string[] => [
  `warning: ${file} ${EFFECTS[kind]}, so never feed it to a live server`,
  `to get a row or a table back safely, run \`windlass backups open ${archive.stack} --archive ${archive.id.slice(0, 12)}\``,
];
