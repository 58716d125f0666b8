// Spares the containers of a takeover that differ from their definition only by the labels that Windlass would add.
import { join } from 'node:path';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { matchesDefinition } from '../../core/diff/expected.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { parseRawJson } from '../../core/render/raw-json.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { MountedContent } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { hasSameDefinition } from '../../core/takeover/same-definition.ts';
import { recordCreated } from '../../state/created-records.ts';
import type { Dependencies } from '../dependencies.ts';
import { trackedBelow } from '../overlay/paths.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { listChangedInjectedFiles } from './injected-files.ts';

/**
 * Records the unchanged containers of a takeover as if Windlass had created them, so that they stay until their
 * definition or a mounted file changes.
 */
export async function recordUnchangedContainers(
  { store, state, hostFiles, engine }: Dependencies,
  stack: LoadedStack,
  resolved: Resolved,
  index: ObservedIndex,
): Promise<void> {
  const { desired } = resolved;
  if (desired.swarm || store.applied(stack.name) || store.attempt(stack.name)) return;
  const containers = listProjectContainers(index, desired.project);
  const created = state.stack.createdContainers.get(stack.name) ?? undefined;
  const { directory = '', paths = [] } = desired.overlay ?? {};
  // Only untracked overlay paths count as unchanged, because a deploy may rewrite any other mounted file.
  const untracked = paths
    .filter((path) => !trackedBelow(stack.files, path).length)
    .map((path) => join(directory, path));

  /**
   * Whether the container has the current version of a mounted file. It misses one that was replaced after its start.
   */
  async function seesFile(container: ObservedContainer, { source }: MountedContent): Promise<boolean> {
    if (!untracked.includes(source) || !container.mounts.some((mount) => mount.source === source)) return false;
    const startedAtMs = Date.parse(container.detail?.startedAt ?? '') || container.createdAtMs;
    return ((await hostFiles.stat(source))?.changedAtMs ?? Number.POSITIVE_INFINITY) <= startedAtMs;
  }

  async function isUnchanged(container: ObservedContainer): Promise<boolean> {
    const service = desired.services.find(({ name }) => name === container.service);
    if (!service || service.build || matchesDefinition({ created }, service, container)) return false;
    if (service.mounts.length === 0 && service.definition === null) return false;
    for (const mount of service.mounts)
      if (mount.source.startsWith('/') && !(await seesFile(container, mount))) return false;
    if (!hasSameDefinition(parseRawJson(await resolved.modelText()), container, containers)) return false;
    return (await listChangedInjectedFiles({ engine }, resolved, container)).length === 0;
  }

  const records = containers.map(async (container) => {
    const { service, configHash } = container;
    return { service, configHash, resources: null, isNew: await isUnchanged(container) };
  });
  recordCreated(state, desired, await Promise.all(records));
}
