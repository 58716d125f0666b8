// Compares the configs and secrets that Compose copies into a container, which no hash or mount of that container shows.
import { listServiceFiles } from '../../core/compose/project.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Resolved } from '../resolve/resolved.ts';

export interface ChangedFile {
  /** `configs.TARGET` or `secrets.TARGET`. */
  readonly path: string;
  /** False if the container lacks the file, or if it is empty. */
  readonly hadContent: boolean;
}

export async function listChangedInjectedFiles(
  { engine }: Pick<Dependencies, 'engine'>,
  resolved: Resolved,
  container: ObservedContainer,
): Promise<readonly ChangedFile[]> {
  const changed: ChangedFile[] = [];
  for (const { kind, path, definition } of listServiceFiles(await resolved.project(), container.service)) {
    const { content, environment: variable } = definition;
    if (content === undefined && variable === undefined) continue;
    const variables = resolved.unminted.length > 0 ? {} : (await (resolved.unpinned ?? resolved).model()).environment;
    const running = (await engine.readFile(container.id, path)) ?? '';
    if (running !== (content ?? variables?.[variable ?? ''] ?? ''))
      changed.push({ path: `${kind}s.${path}`, hadContent: running !== '' });
  }
  return changed;
}
