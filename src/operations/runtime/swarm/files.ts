// Creates a stack's configs and secrets in the cluster, and removes those that are no longer needed.
import { Fault } from '../../../core/fault.ts';
import type { DesiredSwarm, SwarmModel } from '../../../core/swarm/desired.ts';
import { createMissingFileFault, type FileIds, listUnusedFiles } from '../../../core/swarm/files.ts';
import type { ObservedSwarm, SwarmFile } from '../../../core/swarm/objects.ts';
import type { Swarm } from '../../../ports/swarm.ts';

/** A name stands for its content, so a file that exists is reused. Returns the IDs of all files in the cluster. */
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

/** `keep` is null for a stack whose services have been removed. Returns the names of the removed files. */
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
