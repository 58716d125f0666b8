// Derives the account of a request from its plan. Signers get that of a quick plan, and the outcome that of the plan that ran.

import { Fault, ignoreFault } from '../../core/fault.ts';
import { buildAccount, describeProviders, type RequestAccount, type StackEffects } from '../../core/request/account.ts';
import { getRequestTarget, type Request } from '../../core/spec/kinds/request.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import { listRecoverSteps } from '../../state/request-subjects.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { listProviders, readDeployedEffects } from '../restore/plan/stack-effects.ts';
import { checkRequestStorage } from './request-storage.ts';

/**
 * `work` is null if the request cannot be planned now. `storage` has the lines of `checkRequestStorage`, if the caller
 * has them already. The result is not redacted.
 */
export async function accountForRequest(
  ctx: OperationContext,
  request: Request,
  work: RequestOperation | null,
  signal: AbortSignal,
  storage?: readonly string[],
): Promise<RequestAccount> {
  const stacks = (work && (await listEffects(ctx, work).catch(ignoreFault))) ?? [];
  const providers = stacks.length === 0 ? await describeArchivedProviders(ctx, request).catch(ignoreFault) : null;
  const details = storage ?? (await describeStorage(ctx, request, signal));
  return buildAccount(request, { stacks, details: [...(providers ?? []), ...details] });
}

async function describeStorage(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<readonly string[]> {
  try {
    return (await checkRequestStorage(ctx, request, signal))?.lines ?? [];
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    return [`What happens to each mount and to other stacks is unknown: ${error.message}`];
  }
}

async function listEffects(ctx: OperationContext, work: RequestOperation): Promise<readonly StackEffects[]> {
  switch (work.operation) {
    case 'purge':
    case 'upgrade':
      return [];
    case 'restore':
      return work.plan.effects ? [work.plan.effects] : [];
    case 'recover':
      // A stack that was lost with its host keeps the secrets that were rotated after its backup.
      return listRecoverSteps(work.plan).flatMap(({ restore: { effects, currentSecrets } }) =>
        effects ? { ...effects, secrets: currentSecrets ? 'current' : effects.secrets } : [],
      );
    default: {
      const { restore, stack, target, overrides, secrets } = work.plan;
      if (restore?.effects) return [restore.effects];
      const applied = ctx.deps.store.applied(stack);
      return applied ? [await readDeployedEffects(ctx, applied, target, { ...overrides, secrets })] : [];
    }
  }
}

/** A request that waits for a port can be signed and run later, so its signers must hear of its providers too. */
async function describeArchivedProviders({ deps }: OperationContext, request: Request): Promise<readonly string[]> {
  if (request.kind !== 'Restore' || request.only) return [];
  const { manifest } = await readArchive(requireArchiveTools(deps).archives, request.archive);
  const archived = Object.entries(manifest.integrate).map(([plug, { provider }]) => [plug, provider] as const);
  return describeProviders(request, getRequestTarget(request), listProviders(Object.fromEntries(archived), request));
}
