// Builds the one request that returns every lost stack to its last state, and warns of what it cannot bring back.

import type { Manifest } from '../../core/archive/manifest.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { isSameReference } from '../../core/images/pins.ts';
import { formatStackAddress } from '../../core/state/stack-address.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { compareSecrets, describeRotations } from '../../operations/restore/rotated-secrets.ts';
import type { LatestArchive } from '../../operations/self-backup/latest-archives.ts';
import type { FleetReport, StackReport } from './report.ts';

export async function buildRecoverRequest(
  ctx: OperationContext,
  stacks: readonly StackReport[],
  archives: ReadonlyMap<string, LatestArchive>,
  warn: (line: string) => void,
  signal: AbortSignal,
): Promise<FleetReport['request']> {
  const { deps } = ctx;
  const waiting = stacks.flatMap(({ stack, state, requestId }) =>
    state === 'waits' && requestId === undefined ? stack : [],
  );
  if (waiting.length === 0) return null;
  const unpullable: string[] = [];
  const present: string[] = [];
  for (const [node, onNode] of Map.groupBy(waiting, getNodeName)) {
    unpullable.push(...(await listStacksWithLostImages(ctx, node, onNode, archives, warn)));
    const projects = await deps.nodeConnections?.get(node)?.listProjects().catch(ignoreFault);
    present.push(...onNode.filter((stack) => projects?.has(getProjectName(stack))));
  }
  if (unpullable.length > 0)
    warn(
      `an image of ${unpullable.join(', ')} is lost and came from no registry, so the request has --images current; every service of ${waiting.join(', ')} then gets a new build or what its tag points to now, which may be a newer version than its data`,
    );
  for (const stack of present)
    warn(
      `the node of ${stack} has parts of it, which the recovery replaces; if its data is complete, leave it out of the request and run \`windlass resume ${stack}\``,
    );
  // A request may not use a bare name that matches stacks on several nodes, so such a name gets its node added.
  const isAmbiguous = (id: string): boolean => stacks.some(({ stack }) => stack !== id && getProjectName(stack) === id);
  const address = (stack: string): string => (isAmbiguous(stack) ? formatStackAddress(stack) : stack);
  const [own, inherited, flags]: [string[], string[], string[]] = [[], [], []];
  for (const stack of waiting) {
    const archive = archives.get(stack)!;
    const { id, manifest } = archive;
    (manifest.stack === stack ? own : inherited).push(id);
    if (manifest.stack !== stack) flags.push('--from', `${address(stack)}=${manifest.stack}:${id}`);
    for (const line of describeGaps(stack, archive)) warn(line);
    for (const key of await reviewSecrets(ctx, stack, manifest, warn, signal))
      flags.push('--archived-secret', `${address(stack)}=${key}`);
  }
  const held = waiting.filter((stack) => deps.state.controller.bootstrap.get()?.heldStacks?.includes(stack));
  return [
    ...['windlass', 'request', 'recover'],
    ...['--stacks', waiting.map(address).join()],
    // A recovery uses the first listed archive that has a stack. The stacks' own archives come first, because a clone
    // may still depend on an older archive of its original.
    ...['--archive', [...new Set([...own, ...inherited])].join()],
    ...flags,
    ...(held.length > 0 ? ['--hold', held.map(address).join()] : []),
    ...(unpullable.length > 0 ? ['--images', 'current'] : []),
    ...(present.length > 0 ? ['--safety', 'none'] : []),
    ...['--then', 'follow-git', '--reason', 'the host was lost', '--push'],
  ];
}

/** Lists the stacks that need an archived image which their node lacks and a recovery cannot pull. */
async function listStacksWithLostImages(
  ctx: OperationContext,
  node: string,
  stacks: readonly string[],
  archives: ReadonlyMap<string, LatestArchive>,
  warn: (line: string) => void,
): Promise<readonly string[]> {
  const built = ctx.deps.state.controller.bootstrap.get()?.builtImages ?? [];
  const unpullable = stacks.flatMap((stack) =>
    archives.get(stack)!.manifest.images.flatMap(({ reference, digest, imageId }) => {
      const isPullable = digest !== null && !built.some((name) => isSameReference(name, reference));
      return isPullable || !imageId ? [] : { stack, imageId };
    }),
  );
  if (unpullable.length === 0) return [];
  const index = ctx.nodeNames.includes(node) && (await ctx.forNode(node).observer.observe('known').catch(ignoreFault));
  if (index)
    return [...new Set(unpullable.flatMap(({ stack, imageId }) => (findObservedImage(index, imageId) ? [] : stack)))];
  warn(
    `cannot tell whether node ${node} has the archived images that came from no registry; before you sign the request, run this command again when that node answers`,
  );
  return [];
}

function describeGaps(stack: string, { id, manifest, origin }: LatestArchive): readonly string[] {
  const unmoved = new Set(manifest.mounts?.flatMap(({ reason, source }) => (reason === 'stays' ? source : [])));
  return [
    ...(origin && origin.id !== id
      ? [
          `${stack} got its data from archive ${origin.id.slice(0, 12)}, which no store has intact; check that ${id.slice(0, 12)} can take its place`,
        ]
      : []),
    ...[...unmoved].map(
      (source) =>
        `the archive of ${stack} lacks ${source}, which its move left in place; if that is lost, get it from an earlier archive of ${manifest.stack} with \`windlass backups extract\``,
    ),
  ];
}

/**
 * Warns about the secrets whose value in the vault differs from the archive's, and returns those whose archived value
 * is the newer one.
 */
async function reviewSecrets(
  ctx: OperationContext,
  stack: string,
  manifest: Manifest,
  warn: (line: string) => void,
  signal: AbortSignal,
): Promise<readonly string[]> {
  try {
    const { outdated: except } = await compareSecrets(ctx.deps, manifest, stack, signal);
    for (const line of await describeRotations(ctx, manifest, stack, { owner: stack, except }, signal)) warn(line);
    return except;
  } catch (error) {
    if (signal.aborted || !(error instanceof Fault)) throw error;
    warn(`cannot tell which secrets of ${stack} were rotated after its backup: ${error.message}`);
    return [];
  }
}
