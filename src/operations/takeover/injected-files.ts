// Compares the configs and secrets that Compose copies into a container, which no hash or mount of that container shows.
import type { ObservedContainer } from '../../core/state/observed.ts';
import { listFileUses, parseModel } from '../../core/takeover/settings.ts';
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
  const model = parseModel(await resolved.modelText());
  const changed: ChangedFile[] = [];
  for (const { kind, source, target } of listFileUses(model.services[container.service])) {
    const { content, environment: variable } = model[kind]?.[source] ?? {};
    if (content === undefined && variable === undefined) continue;
    const variables = resolved.unminted.length > 0 ? {} : (await (resolved.unpinned ?? resolved).model()).environment;
    const running = (await engine.readFile(container.id, target)) ?? '';
    if (running !== (content ?? variables?.[variable] ?? ''))
      changed.push({ path: `${kind}.${target}`, hadContent: running !== '' });
  }
  return changed;
}
