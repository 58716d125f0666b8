// Creates a stack's configs and secrets in the cluster, and removes those that are no longer needed.
import { Fault } from '../../../core/fault.ts';
import type { DesiredSwarm, SwarmModel } from '../../../core/swarm/desired.ts';
import { createMissingFileFault, type FileIds, listUnusedFiles } from '../../../core/swarm/files.ts';
import type { ObservedSwarm, SwarmFile } from '../../../core/swarm/objects.ts';
import type { Swarm } from '../../../ports/swarm.ts';

/**
 * Creates the stack's missing configs and secrets, and returns the IDs of all that the cluster has. The same name means
 * the same content, so one that exists is reused.
 */
export async function createFiles(
  swarm: Swarm,
  desired: DesiredSwarm,
  contents: SwarmModel['contents'],
  observed: ObservedSwarm,
  signal: AbortSignal,
): Promise<FileIds> {
  const index = (files: readonly SwarmFile[]): Map<string, string> =>
    new Map(files.map(({ ID, Spec }) => [Spec.Name, ID]));
  const ids = { config: index(observed.configs), secret: index(observed.secrets) };
  const creations = desired.files
    .filter(({ kind, spec }) => !ids[kind].has(spec.Name))
    .map(({ kind, spec, isExternal }) => {
      if (isExternal) throw createMissingFileFault(kind, spec.Name);
      const content = contents.get(spec.Name);
      if (!content) throw new Fault('PLAN_STALE', `the content of ${kind} ${spec.Name} changed after it was planned`);
      return { kind, spec, content };
    });
  for (const { kind, spec, content } of creations) {
    try {
      ids[kind].set(spec.Name, await swarm.createFile(kind, spec, content, signal));
    } catch (error) {
      // A hook job of the same deploy may have created it since `observed` was read.
      const now = await swarm.observe(signal).catch(() => null);
      const id = now && index(now[`${kind}s`]).get(spec.Name);
      if (!id) throw error;
      ids[kind].set(spec.Name, id);
    }
  }
  return ids;
}

/**
 * Removes the stack's unused configs and secrets, and returns their names. `keep` is the desired state, or null for a
 * stack whose services have been removed.
 */
export async function removeUnusedFiles(
  swarm: Swarm,
  namespace: string,
  keep: DesiredSwarm | null,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const removed: string[] = [];
  for (const { kind, file } of listUnusedFiles(namespace, keep, await swarm.observe(signal)))
    if (await swarm.removeFile(kind, file.ID, signal)) removed.push(file.Spec.Name);
  return removed;
}
