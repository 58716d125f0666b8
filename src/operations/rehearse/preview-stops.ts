// Works out which services the backups before an update would stop, so that a plan can show them.

import { ignoreFault } from '../../core/fault.ts';
import { getQuiesceSettings } from '../../core/spec/kinds/backup.ts';
import { dumpsInHooks, resolveBackupSettings } from '../archive/backup-settings.ts';
import { planNextBackup } from '../backup/capture/plan-capture.ts';
import { ServerInspector } from '../backup/servers-to-stop.ts';
import type { OperationContext } from '../context.ts';
import { findDueSafeguards, type HookPreview, previewHooks } from '../hooks/due-phases.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { findNeighbours } from '../links/neighbours.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { listNeededStacks } from './gate.ts';

export async function previewHooksWithStops(
  ctx: OperationContext,
  update: EvaluatedStack,
  signal: AbortSignal,
): Promise<readonly HookPreview[]> {
  const hooks = previewHooks(update);
  const before = hooks.find(({ phase }) => phase === 'pre_update');
  if (!before) return hooks;
  const isRehearsed = findDueSafeguards(update, update.attempt).rehearsal !== null;
  const neighbours =
    isRehearsed &&
    (await findNeighbours(ctx.forStack(update.name), update.name, signal, update).catch(ignoreUnresolved));
  const unarchived = (neighbours ? listNeededStacks(update, neighbours) : []).filter(
    (stack) => ctx.deps.state.stack.lastBackups.get(stack) === null,
  );
  const stops: string[] = [];
  const mayKeepRunning: string[] = [];
  const stopReasons: Record<string, string> = {};
  for (const stack of new Set([...(before.actions.includes('backup') ? [update.name] : []), ...unarchived])) {
    const found = await listStoppedByBackup(ctx, stack, signal);
    const qualify = (service: string): string => (stack === update.name ? service : `${stack}/${service}`);
    stops.push(...found.stops.map(qualify));
    mayKeepRunning.push(...found.mayKeepRunning.map(qualify));
    for (const [service, reason] of Object.entries(found.stopReasons)) stopReasons[qualify(service)] = reason;
  }
  const withStops = {
    ...before,
    stops,
    ...(mayKeepRunning.length > 0 && { mayKeepRunning }),
    ...(Object.keys(stopReasons).length > 0 && { stopReasons }),
  };
  return hooks.map((hook) => (hook === before && stops.length > 0 ? withStops : hook));
}

/**
 * Predicts the stops from the deployed stack, assuming that each dump succeeds. If the backup cannot be planned, the
 * lists are empty, and the backup itself reports why.
 */
export async function listStoppedByBackup(
  ctx: OperationContext,
  name: string,
  signal: AbortSignal,
): Promise<Required<Pick<HookPreview, 'stops' | 'mayKeepRunning' | 'stopReasons'>>> {
  const applied = ctx.deps.store.applied(name);
  if (!applied) return { stops: [], mayKeepRunning: [], stopReasons: {} };
  const plan = async () => {
    const { stack } = await loadStackAtRevision(ctx, applied.revision, name);
    const isCold = dumpsInHooks(stack);
    const { capture, dataCtx } = await planNextBackup(ctx, name, { purpose: 'backup', isCold }, signal);
    return { capture, dataCtx, settings: await resolveBackupSettings(ctx, stack, isCold) };
  };
  const next = await plan().catch(ignoreUnresolved);
  if (!next) return { stops: [], mayKeepRunning: [], stopReasons: {} };
  const { databases } = next.settings;
  const quiesce = getQuiesceSettings(next.settings);
  const writers = next.capture.captured.flatMap(({ services }) => services);
  const isStopped = (service: string): boolean =>
    quiesce[service]
      ? quiesce[service] !== 'none'
      : writers.includes(service) && !databases.some((one) => one.service === service);
  const stops = applied.desired.services
    .map((service) => service.name)
    .filter((service) => applied.roles[service] !== 'completed' && isStopped(service));
  const autos = stops.filter((service) => (quiesce[service] ?? quiesce['*']) === 'auto');
  const { captured, locations } = next.capture;
  const modes = new Map(autos.map((service) => [service, 'auto' as const]));
  const query = { stack: name, desired: applied.desired, captured, locations, modes, signal };
  // A plan does not search the data, which may take minutes.
  const reasons = await new ServerInspector(next.dataCtx, query).findServersToStop(() => true).catch(ignoreFault);
  return {
    stops,
    mayKeepRunning: autos.filter((service) => reasons?.has(service) === false),
    stopReasons: Object.fromEntries(reasons ?? []),
  };
}
