// Guesses which kind of database server a service runs. Only the running server can confirm it.
import type { ComposeService } from '../compose/project.ts';
import type { DeclaredDatabase } from '../databases/declared.ts';
import { findDumpedKind } from '../databases/products.ts';
import { DATABASE_KINDS, RECIPES } from '../databases/recipes.ts';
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
  const sets = (variable: RegExp): boolean => Object.keys(environment).some((key) => variable.test(key));
  const base = DATABASE_KINDS.find((candidate) => RECIPES[candidate].isBuiltOnOfficialImage({ image, mounts, sets }));
  return base ? { service, kind: base } : null;
}
