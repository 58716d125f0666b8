// The second half of `windlass bootstrap`, which restores a lost controller. It starts a new ledger, checks each node,
// and takes the fleet over from the lost controller.
import { INSTALL_RESTIC } from '../../core/archive/restic-help.ts';
import { asFault, Fault, ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { describeResticNeed, listAllStores } from '../../operations/archive/restic-needs.ts';
import type { OperationContext } from '../../operations/context.ts';
import { skipMissedSlots } from '../../operations/jobs/job-schedule.ts';
import { recordOpenRequests } from '../../operations/requests/record-activity.ts';
import { recreateNetworks } from '../../operations/runtime/external-networks.ts';
import {
  abandonRequests,
  checkNode,
  groupByNode,
  guardUncheckedNode,
  listBuiltImages,
  listHeldStacks,
} from '../../operations/self-backup/check-nodes.ts';
import { type BackupDependencies, canBackUp, recordVariables } from '../../operations/self-backup/collect-setup.ts';
import { findLatestArchives } from '../../operations/self-backup/latest-archives.ts';
import { inheritOutcomes } from '../../operations/self-backup/request-outcomes.ts';
import { SelfBackup } from '../../operations/self-backup/self-backup.ts';
import { acceptRevision } from '../../operations/source/accept-revision.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { listInventory } from '../../state/inventory.ts';
import { isCreatedByRequest } from '../../state/synthetic-commits.ts';
import type { Call } from '../call.ts';
import { findController } from '../system/controller-link.ts';
import { loadTrust } from '../trust/status.ts';
import { buildRecoverRequest } from './recover-request.ts';
import { type FleetReport, reportStacks } from './report.ts';

/** Changes no container. Running it again checks only the nodes that could not be checked before. */
export async function takeOver(
  ctx: OperationContext,
  { recipient }: { readonly recipient: string },
  { signal, note }: Call,
): Promise<FleetReport> {
  const { deps } = ctx;
  const { bootstrap, selfBackup } = deps.state.controller;
  let record = bootstrap.get();
  if (record === null || !canBackUp(deps)) throw new Error('the state directory was not restored');
  // Backups that are encrypted to another key would displace those that the kit opens.
  if ((await deps.envelope.recipient()) !== recipient)
    throw new Fault('VAULT_KEY_WRONG', `the age key on this host is not that of the kit, ${recipient}; move it away`);
  const warnings: string[] = [];
  const warn = (line: string): void => void warnings.push(line);
  if (findController(ctx) === null) await acceptTip(ctx, warn, signal);
  const fleet = (await readCurrentFleet(ctx).catch(ignoreCodes('GIT_OBJECT_MISSING')))?.fleet ?? null;
  const archives = await findLatestArchives(deps, warn);
  const problem = await deps.archives?.findResticProblem(signal);
  const need = problem && deps.archives && (await describeResticNeed(problem, listAllStores(deps.archives)));
  if (need) warn(`${need}; ${INSTALL_RESTIC}`);
  const declared = [...(fleet?.stacks.keys() ?? []), ...(fleet?.broken.keys() ?? [])];
  const inventory = listInventory(deps);
  const byNode = groupByNode([
    ...inventory.map(({ stack }) => stack),
    ...declared.filter((name) => archives.has(name)),
  ]);
  if (record.uncheckedNodes === null) {
    inheritOutcomes(deps, record.outcomes ?? []);
    abandonRequests(deps);
    skipMissedSlots(deps);
    const created = inventory.flatMap((applied) => (isCreatedByRequest(deps.state, applied) ? applied.stack : []));
    const heldStacks = listHeldStacks(deps, record.heldStacks ?? []);
    record = {
      ...record,
      uncheckedNodes: [...byNode.keys()],
      heldStacks,
      builtImages: listBuiltImages(deps, record.builtImages ?? []),
      outcomes: [],
      requestStacks: [...record.requestStacks, ...created],
    };
    bootstrap.put(record);
    const message = `the controller was restored from its backup of ${new Date(record.backupAtMs).toISOString()}`;
    publishEvent(deps, { stack: FLEET, level: 'info', reason: 'Bootstrapped', message, revision: '' });
  }
  const { formerStateDir } = record;
  const results = await Promise.all(
    (record.uncheckedNodes ?? []).map(async (node) => {
      const check = { stacks: byNode.get(node) ?? [], archives, formerStateDir };
      try {
        await checkNode(ctx, node, check);
        return [];
      } catch (error) {
        if (!(error instanceof Fault)) throw error;
        guardUncheckedNode(deps, node, check);
        return [{ node, problem: error.message }];
      }
    }),
  );
  const unchecked = results.flat();
  bootstrap.put({ ...record, uncheckedNodes: unchecked.map(({ node }) => node) });
  const { settingsPath, workDir } = deps.installation.layout;
  const own = selfBackup.get();
  if (own && findController(ctx) === null) {
    selfBackup.put({ ...own, settingsPath, workDir });
    await claimFleet(deps, own.id, warn, signal);
  }
  // A repeated bootstrap must not advise a request again, even if no controller has seen it yet.
  const trust = deps.trust?.anchor ? await loadTrust(ctx).catch(ignoreFault) : null;
  if (trust) recordOpenRequests(deps, trust);
  const stacks = await reportStacks(deps, fleet, archives);
  const lost = stacks.filter(({ state }) => state === 'waits' || state === 'new' || state === 'no-archive');
  // The stacks without data need their networks too, and no request covers them.
  for (const { stack } of lost)
    await recreateNetworks(ctx, stack, deps.state.stack.externalNetworks.get(stack) ?? [], { signal, note }).catch(
      (error: unknown) => warn(asFault(error, 'ENGINE_REFUSED').message),
    );
  const request = await buildRecoverRequest(ctx, stacks, archives, warn, signal);
  if (request !== null && !deps.trust?.anchor)
    warn(
      'a recovery needs a policy: create one with `windlass trust init` in a clone, and add its anchor to windlass.yaml',
    );
  return { backup: { madeAtMs: record.backupAtMs }, stacks, unchecked, request, warnings };
}

/**
 * Accepts the newest commit, which starts the new ledger. That ledger ignores everything signed before this moment, so
 * no request of the lost controller runs again.
 */
async function acceptTip(ctx: OperationContext, warn: (line: string) => void, signal: AbortSignal): Promise<void> {
  const { source, clock } = ctx.deps;
  const tip = await source.fetch(signal).catch((error: unknown) => {
    const { code, message } = asFault(error, 'GIT_UNREACHABLE');
    const cure = 'run the command again once the repository answers, or name a copy of it with --source';
    throw new Fault(code, message, { data: { cure }, cause: error });
  });
  const refusal = await checkRevision(ctx, tip);
  if (refusal) return warn(`${refusal.message}; sign the request only after a commit has been accepted`);
  await acceptRevision(ctx.deps, tip);
  // A signature's time is in whole seconds, so one from later in this second would count as earlier.
  await clock.sleep(1_000 - (clock.nowMs() % 1_000), signal);
}

/**
 * Writes a backup of the new controller to every store. Its higher generation number makes the old controller stop,
 * should it come back.
 */
async function claimFleet(deps: BackupDependencies, id: string, warn: (line: string) => void, signal: AbortSignal) {
  await recordVariables(deps, 'add');
  const backup = new SelfBackup(deps, id, null);
  for (const { failure } of await Promise.all(backup.stores.map((store) => backup.copyTo(store, signal))))
    if (failure !== null) warn(failure);
}
