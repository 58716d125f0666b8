// Names the hook actions that `hooks: skip` leaves out of a whole restore or a recovery. It renders nothing and opens no
// secret, so it is safe for a request that anyone may have pushed.
import type { ParsedArchive } from '../../core/archive/manifest.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import { nameActions } from '../../core/hook/plan-actions.ts';
import { describeSkippedAction } from '../../core/request/partial-restore.ts';
import type { Action } from '../../core/spec/kinds/hooks.ts';
import { getRecoverTarget, getRequestTarget, type Request } from '../../core/spec/kinds/request.ts';
import { parseDocument } from '../../core/spec/yaml.ts';
import { PackReader } from '../archive/packed-files.ts';
import { readArchive, readArchiveBlob, readRequestedGroup, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { collectStackFiles } from '../restore/plan/synthetic-stack.ts';
import { RESTORE_PHASES } from '../restore/skip-hooks.ts';

type Hooks = Readonly<Partial<Record<string, readonly unknown[]>>>;

/** Returns sentences for the request's account. Throws ARCHIVE_* for a missing or untrusted archive. */
export async function describeSkippedHooks(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<readonly string[]> {
  if ((request.kind !== 'Restore' && request.kind !== 'Recover') || request.hooks !== 'skip') return [];
  const { archives } = requireArchiveTools(ctx.deps);
  if (request.kind === 'Restore') {
    const sources = await readArchivedHooks(ctx, await readArchive(archives, request.archive), signal);
    return describePhases(getRequestTarget(request), RESTORE_PHASES, sources);
  }
  const lines: string[] = [];
  for (const { stack, archive } of (await readRequestedGroup(archives, request)).members) {
    if (!request.stacks.includes(stack)) continue;
    const target = getRecoverTarget(request, stack);
    const sources = await readArchivedHooks(ctx, await readArchive(archives, archive), signal);
    // Only `pre_recover` belongs to the version that the recovery replaces.
    const applied = ctx.deps.store.applied(target);
    const deployed = applied && (await loadStackAtRevision(ctx, applied.revision, target).catch(ignoreUnresolved));
    const earlier = nameActions(listActions([deployed?.stack.hooks ?? {}], 'pre_recover'));
    lines.push(
      ...earlier.map(({ name }) => `Skipped: ${name} in pre_recover of ${target}`),
      ...describePhases(target, [...RESTORE_PHASES, 'post_recover'], sources),
    );
  }
  return lines;
}

const listActions = (sources: readonly Hooks[], phase: HookPhase): readonly Action[] =>
  sources.flatMap((hooks) => (hooks[phase] ?? []) as readonly Action[]);

const describePhases = (stack: string, phases: readonly HookPhase[], sources: readonly Hooks[]): readonly string[] =>
  phases.flatMap((phase) =>
    nameActions(listActions(sources, phase)).map(({ id, name }) => {
      const command = `windlass hooks run ${stack} ${phase} ${id}`;
      return `Skipped: ${describeSkippedAction({ phase, id, name: `${name} in ${phase}`, command })}`;
    }),
  );

/** Returns the hooks of the archived app, if there is one, and then those of the stack. */
async function readArchivedHooks(
  ctx: OperationContext,
  { manifest }: ParsedArchive,
  signal: AbortSignal,
): Promise<readonly Hooks[]> {
  const own = (manifest.spec['hooks'] ?? {}) as Hooks;
  if (manifest.app === null) return [own];
  const { store } = requireArchiveTools(ctx.deps).archives;
  const input = { ctx, manifest: { ...manifest, files: [] }, archives: store, signal };
  const path = `apps/${manifest.app.name}/app.yaml`;
  const file = (await collectStackFiles(input, true)).find((candidate) => candidate.path === path);
  if (!file?.blob) return [own];
  const bytes = file.isPacked
    ? await new PackReader(store).read(file.blob, file.oid)
    : await readArchiveBlob(store, file.blob.digest, file.blob.sizeBytes, signal);
  const app = parseDocument(path, Buffer.from(bytes ?? []).toString('utf8')).parsed?.value as
    | { hooks?: Hooks }
    | undefined;
  return [app?.hooks ?? {}, own];
}
