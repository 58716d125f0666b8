// Guesses which kind of database server a service runs. Only the running server can confirm it.
import type { ComposeService } from '../compose/project.ts';
import type { DeclaredDatabase } from '../databases/declared.ts';
import { findDumpedKind } from '../databases/products.ts';
import { getImageName } from '../images/image-name.ts';

/** Images that initialize their servers in their own ways. Replaying a dump has not been tried with them. */
const UNOFFICIAL = /bitnami|linuxserver|supabase|yobasystems|jc21|spilo|sclorg/;

/** `targets` are the service's writable mounts. */
export function guessDatabase(
  service: string,
  { image = '', environment = {} }: ComposeService,
  targets: readonly string[],
): DeclaredDatabase | null {
  if (targets.length === 0 || UNOFFICIAL.test(image)) return null;
  const kind = findDumpedKind(image);
  if (kind) return getImageName(image) === 'pgautoupgrade' ? { service, kind, upgrade: 'image' } : { service, kind };
  const mounts = (folder: RegExp): boolean => targets.some((target) => folder.test(target));
  // An application with a built-in server mounts the same folders, but has none of the official image's variables.
  const sets = (variable: RegExp): boolean => Object.keys(environment).some((key) => variable.test(key));
  if (mounts(/^\/var\/lib\/postgresql/) && sets(/^POSTGRES_(?:PASSWORD|HOST_AUTH)/))
    return { service, kind: 'postgres' };
  if (!mounts(/^\/var\/lib\/mysql$/)) return null;
  if (image.includes('mariadb') || sets(/^MARIADB_ROOT_/)) return { service, kind: 'mariadb' };
  return /mysql|percona/.test(image) ? { service, kind: 'mysql' } : null;
}
