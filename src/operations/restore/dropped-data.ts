// Names the live data that the restored version of a stack does not mount, such as a folder that a later commit added.
import { contains, type Location } from '../../core/storage/location.ts';
import { isSameData } from '../../core/storage/record.ts';
import { listObservedUses, listOtherUses, mergeUses } from '../../core/storage/stack-uses.ts';
import { listModelUses } from '../../core/storage/uses.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { adoptRestoredHostnames, keepHostnames } from '../runtime/compose/kept-hostnames.ts';
import { checkStorage } from '../storage/check-storage.ts';
import { toLeftBehind } from '../storage/review-deploy.ts';
import { createLocator } from '../storage/swarm-nodes.ts';
import { expectNewStorage, watchRestoredData } from '../storage/vanished-data.ts';
import type { RestoreJournal } from './restore-journal.ts';

/**
 * Records the live stack's mounts, for `nameDroppedData`, and the host names that its data needs. Call this before the
 * switch to the restored data removes the containers. It skips the data that the restore replaces, which the restore
 * itself reports.
 */
export async function recordLiveUses(journal: RestoreJournal): Promise<void> {
  const { ctx, plan, record } = journal;
  const applied = ctx.deps.store.applied(plan.target);
  expectNewStorage(ctx.deps, plan.target);
  if (!applied || record.liveUses || record.switch) return;
  const { desired } = applied;
  const index = await ctx.observer.observeFor(applied);
  const services = desired.services.map(({ name }) => name);
  if (!desired.swarm) await keepHostnames(ctx.deps, { desired, index }, services);
  const { observed, absent } = mergeUses(
    listObservedUses(desired, index),
    ctx.deps.state.stack.storage.get(plan.target)?.uses ?? [],
  );
  const isReplaced = (location: Location): boolean =>
    plan.replaced.some(({ kind, name }) =>
      kind === 'volume'
        ? location.kind === 'volume' && location.name === name
        : contains({ kind: 'path', node: location.node, path: name }, location),
    );
  const liveUses = [...observed, ...absent].filter((use) => !use.isEphemeral && !isReplaced(use.location));
  if (liveUses.length > 0) journal.save({ liveUses });
}

/**
 * Reports the recorded live data that `evaluated`, the deployed restored stack, no longer mounts. `windlass get` then
 * shows it like data that a commit has left behind. It is safe to repeat.
 */
export async function nameDroppedData(journal: RestoreJournal, evaluated: EvaluatedStack): Promise<void> {
  const { ctx, plan, record } = journal;
  const { deps } = ctx;
  const { index, resolved } = evaluated;
  await watchRestoredData(deps, evaluated, plan);
  adoptRestoredHostnames(deps, resolved.desired);
  if (!record.liveUses) return;
  const declared = listModelUses(await resolved.project(), { node: ctx.node.name, index });
  const findings = await checkStorage({
    stack: plan.target,
    before: record.liveUses,
    after: [...listObservedUses(resolved.desired, index), ...declared],
    others: listOtherUses(resolved.desired, index),
    locate: createLocator(deps, index),
  });
  const stored = deps.state.stack.storage.get(plan.target) ?? { atMs: 0, uses: [], leftBehind: [] };
  const entries = findings.map((finding) => toLeftBehind(deps, evaluated, finding));
  const added = entries.filter((entry) => !stored.leftBehind.some((known) => isSameData(known, entry)));
  for (const { service, target, message } of entries) journal.report(`mount ${target} of ${service}`, message);
  if (added.length === 0) return;
  deps.state.stack.storage.put(plan.target, { ...stored, leftBehind: [...stored.leftBehind, ...added] });
  for (const { message, revision } of added)
    publishEvent(deps, { stack: plan.target, level: 'warning', reason: 'VolumeLeft', message, revision });
}
