// Warns that an extracted dump replaces a whole server, and names the safe way to read from it.
import { type DatabaseKind, RECIPES } from './recipes.ts';

export const describeDumpDanger = (
  file: string,
  kind: DatabaseKind,
  archive: { readonly id: string; readonly stack: string },
): readonly string[] => [
  `warning: ${file} ${RECIPES[kind].dumpEffect}, so never feed it to a live server`,
  `to get a row or a table back safely, run \`windlass backups open ${archive.stack} --archive ${archive.id.slice(0, 12)}\``,
];
