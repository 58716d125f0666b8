// Finds the name that a stack's data has when the state directory does not know the stack: after a lost database, or on a new host.
import { parseDocument } from '../yaml.ts';
import { type Reading, readText } from './batch-reads.ts';
import type { LoadContext } from './context.ts';

/** The first of `names` that Windlass created containers for, or else that a request restores. */
export function* findUnrecordedName(ctx: LoadContext, names: readonly string[]): Reading<string | undefined> {
  const answer = yield* readText({ kind: 'managed-projects' });
  const managed = typeof answer === 'string' ? (JSON.parse(answer) as string[]) : [];
  const running = names.find((name) => managed.includes(name));
  if (running !== undefined) return running;
  const restored = yield* listRestoreTargets(ctx);
  return names.find((name) => restored.includes(name));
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
    if (request?.kind === 'Restore') targets.push(request.target ?? request.stack);
    else if (request) targets.push(...request.stacks.map((stack) => request.rename?.[stack] ?? stack));
  }
  ctx.cacheIfReadable(key, targets, []);
  return targets;
}
