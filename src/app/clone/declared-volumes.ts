// Reads a stack's named volumes from a clone, to show what a purge would delete.
import { isMap } from '../../core/json.ts';
import { parseDocument } from '../../core/spec/yaml.ts';
import { decodeUtf8 } from '../../core/trust/policy/policy-file.ts';
import type { Clone, CloneFile } from '../../ports/clone.ts';

const COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yaml', 'docker-compose.yml'];

export interface DeclaredVolumes {
  /**
   * Maps Compose volume keys to Docker volume names. A restore may since have put the data into a volume with another
   * name.
   */
  readonly names: ReadonlyMap<string, string>;
  /** False if the stack has been removed from git. */
  readonly isInHead: boolean;
}

function parseDeclaredVolumes(stack: string, { path, bytes }: CloneFile, isInHead: boolean): DeclaredVolumes | null {
  const text = decodeUtf8(bytes);
  const value = text === null ? null : parseDocument(path, text).parsed?.value;
  if (!isMap(value) || value['include'] !== undefined) return null;
  const names = new Map<string, string>();
  for (const [key, volume] of Object.entries(isMap(value['volumes']) ? value['volumes'] : {})) {
    const { name, external } = isMap(volume) ? volume : {};
    // External volumes do not belong to the stack.
    if (external !== undefined && external !== false) continue;
    if (name !== undefined && (typeof name !== 'string' || name.includes('$'))) return null;
    names.set(key, name ?? `${stack}_${key}`);
  }
  return { names, isInHead };
}

/**
 * Reads the named volumes from a stack's Compose file, in HEAD or else in the last commit that had it. Returns null
 * if they cannot be determined, for example for an app stack or a file with `include`.
 */
export async function readDeclaredVolumes(
  clone: Clone,
  commit: string,
  stack: string,
): Promise<DeclaredVolumes | null> {
  for (const path of COMPOSE_FILES.map((name) => `stacks/${stack}/${name}`)) {
    const current = await clone.file(commit, path);
    if (current) return parseDeclaredVolumes(stack, current, true);
    for (const change of await clone.listFileCommits(path)) {
      const previous = await clone.file(change, path);
      if (previous) return parseDeclaredVolumes(stack, previous, false);
    }
  }
  return null;
}
