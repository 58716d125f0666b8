// Stores the outline of each private env file that a resolve reads: the names of its variables and the shapes of their
// values. The preview of a pull request may not read such a file, and uses the outline instead.
import { outlineEnvFile } from '../../../core/preview/env-outline.ts';
import type { Lookup } from '../../../core/render/interpolation.ts';
import type { Dependencies } from '../../dependencies.ts';
import { isInNodeOverlay } from '../../overlay/paths.ts';
import type { Resolution } from '../resolution.ts';

/** `path` is a host path, or the repository path of an encrypted file. */
export const toOutlineId = ({ hostFiles, node }: Pick<Dependencies, 'hostFiles' | 'node'>, path: string): string =>
  isInNodeOverlay(hostFiles, path) ? `${node}:${path}` : path;

export function storeOutline(
  { deps, snapshot, fingerprints, diagnostics, deployedFiles }: Resolution,
  path: string,
  file: { readonly text: string; readonly values: ReadonlyMap<string, string> },
  lookup: Lookup,
): void {
  // An archive and the last deploy have the files of another time, and after an error the file may not have been decrypted.
  if (snapshot.origin === 'archive' || deployedFiles || diagnostics.some(({ severity }) => severity === 'error'))
    return;
  const { envOutlines } = deps.state.source;
  const id = toOutlineId(deps, path);
  const variables = outlineEnvFile(file.text, file.values, (name) => lookup(name) !== undefined);
  const outline = { fingerprint: fingerprints.get(path) ?? null, variables };
  if (JSON.stringify(envOutlines.get(id)) !== JSON.stringify(outline)) envOutlines.put(id, outline);
}
