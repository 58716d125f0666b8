// Finds the files that both a service and git have changed, before a deploy touches anything.
import { basename, join } from 'node:path';
import { asFault, Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { isUpToDate, parseLine } from '../../core/state/file-record.ts';
import { findWritableTargets, listContainerMounts } from '../../core/state/service-mounts.ts';
import type { FileConflict, FilesInput } from '../../ports/files.ts';
import type { Dependencies } from '../dependencies.ts';
import { findControllerOnlyMount } from './remote-mounts.ts';
import { type FileRoot, listFileRoots } from './roots.ts';
import type { ResolvedStack } from './stack-mounts.ts';

export interface Conflict extends FileConflict {
  readonly root: FileRoot;
  readonly directory: string;
  readonly renamedTo?: string;
}

const MAX_NAMED = 5;

export async function findConflicts(deps: Dependencies, subject: ResolvedStack): Promise<readonly Conflict[]> {
  const conflicts: Conflict[] = [];
  for (const root of listFileRoots(deps, subject.stack.name)) {
    const input = await root.describe(subject);
    const files = input.files.filter((file) => !file.keepsEdits || !isUpToDate(input.before[file.path], file));
    for (const conflict of await deps.files.conflicts({ ...input, files }))
      conflicts.push({ ...conflict, root, directory: input.directory });
    conflicts.push(...(await findRenames(deps, subject, root, input)));
  }
  return conflicts;
}

/**
 * Finds the files that a service has changed and git has renamed. The service would start on git's content, with its
 * data left under the old name.
 */
async function findRenames(
  deps: Dependencies,
  { stack, resolved }: ResolvedStack,
  root: FileRoot,
  { directory, files, before }: FilesInput,
): Promise<readonly Conflict[]> {
  const applied = deps.store.applied(stack.name);
  const wanted = new Set(files.map(({ path }) => path));
  if (!applied || Object.keys(before).every((path) => wanted.has(path))) return [];
  const listTargets = ({ services }: Desired, path: string): readonly string[] =>
    services.flatMap((service) =>
      findWritableTargets(listContainerMounts(service), join(directory, path)).map(
        (target) => `${service.name}:${target}`,
      ),
    );
  let added = files.filter(({ path, winsConflicts }) => !winsConflicts && parseLine(before[path] ?? '').facts === '');
  const conflicts: Conflict[] = [];
  for (const { path, change } of await root.listServiceFiles()) {
    const targets = listTargets(applied.desired, path);
    if (wanted.has(path) || change !== 'modified' || targets.length === 0) continue;
    const { oid } = parseLine(before[path] ?? '');
    const successor =
      added.find((file) => listTargets(resolved.desired, file.path).some((target) => targets.includes(target))) ??
      added.find((file) => file.keepsEdits && file.oid === oid && !/^\.(git)?keep$/.test(basename(file.path)));
    // A file at the new path was put there by the operator or by a restore.
    if (!successor || (await deps.files.exists(join(directory, successor.path)))) continue;
    added = added.filter((file) => file !== successor);
    conflicts.push({
      root,
      directory,
      path,
      renamedTo: successor.path,
      detail: `${path} was changed here and renamed to ${successor.path} in git`,
    });
  }
  return conflicts;
}

/**
 * Returns the fault with which a file conflict, or a mount source that its node lacks, blocks the deploy, or null. An
 * error is returned too, so that a folder that cannot be inspected stops only its own stack.
 */
export async function findConflictFault(deps: Dependencies, subject: ResolvedStack): Promise<Fault | null> {
  const { name } = subject.stack;
  // Nothing is written for a Swarm stack, and the manager's disk says nothing about the nodes that run its tasks.
  if (subject.resolved.desired.swarm) return null;
  try {
    return toConflictFault(name, await findConflicts(deps, subject)) ?? (await findControllerOnlyMount(deps, subject));
  } catch (error) {
    return asFault(error, 'FILES_FAILED');
  }
}

function toConflictFault(stack: string, conflicts: readonly Conflict[]): Fault | null {
  const [first] = conflicts;
  if (!first) return null;
  const details = conflicts.slice(0, MAX_NAMED).map(({ detail }) => detail);
  if (conflicts.length > MAX_NAMED) details.push(`and ${conflicts.length - MAX_NAMED} more`);
  const command = `windlass resolve ${stack} --keep`;
  return new Fault(
    'FILE_IN_THE_WAY',
    `file conflict: ${details.join('; ')}. Run \`${command} service\` or \`${command} git\``,
    {
      data: {
        stack,
        directory: first.directory,
        path: first.path,
        ...(conflicts.length > 1 ? { paths: conflicts.map(({ path }) => path) } : {}),
      },
    },
  );
}
