// Finds the name that a stack's data has when the state directory does not know the stack: after a lost database, or on a new host.
import { LOCAL_NODE } from '../../state/placement.ts';
import { formatStackId, getNodeName, getProjectName } from '../../state/stack-id.ts';
import { parseDocument } from '../yaml.ts';
import { type Reading, readText } from './batch-reads.ts';
import type { LoadContext } from './context.ts';
import { STACK_NAME } from './file-names.ts';

/** The first of `names` that Windlass created containers for, or else that a request restores. */
export function* findUnrecordedName(
  ctx: LoadContext,
  node: string,
  names: readonly string[],
): Reading<string | undefined> {
  const managed = yield* listManagedProjects(node, names);
  const running = names.find((name) => managed.includes(name));
  if (running !== undefined) return running;
  const restored = yield* listRestoreTargets(ctx);
  return names.find((name) => restored.includes(formatStackId(name, node)));
}

/**
 * Lists the project names that Windlass has deployed on a node. Loading must not wait for a remote node, so there it
 * looks for project folders in the state directory instead of asking for containers.
 */
function* listManagedProjects(node: string, names: readonly string[]): Reading<string[]> {
  if (node === LOCAL_NODE) {
    const answer = yield* readText({ kind: 'managed-projects' });
    return typeof answer === 'string' ? (JSON.parse(answer) as string[]) : [];
  }
  const managed: string[] = [];
  for (const name of names.filter((name) => STACK_NAME.test(name)))
    if (typeof (yield* readText({ kind: 'project-folder', stack: formatStackId(name, node) })) === 'string')
      managed.push(name);
  return managed;
}

function* listRestoreTargets(ctx: LoadContext): Reading<string[]> {
  const key = `restore targets ${ctx.tree.identity('requests')}`;
  const cached = ctx.getCached<string[]>(key);
  if (cached) return cached;
  const targets: string[] = [];
  for (const { path, mode } of ctx.tree.below('requests')) {
    if (!mode.startsWith('100') || !/\.ya?ml$/.test(path)) continue;
    const text = yield* readText(path);
    if (typeof text !== 'string') continue;
    const kind = (parseDocument(path, text).parsed?.value as { kind?: unknown } | null | undefined)?.kind;
    if (kind !== 'Restore' && kind !== 'Recover') continue;
    const { value: request } = yield* ctx.readDocument(kind, path);
    if (!request) continue;
    const node = 'node' in request && typeof request.node === 'string' ? request.node : undefined;
    const pairs =
      request.kind === 'Restore'
        ? [[request.stack, request.target] as const]
        : request.stacks.map((stack) => [stack, request.rename?.[stack]] as const);
    for (const [stack, target = stack] of pairs)
      targets.push(formatStackId(getProjectName(target), node ?? getNodeName(target.includes('@') ? target : stack)));
  }
  ctx.cacheIfReadable(key, targets, []);
  return targets;
}
