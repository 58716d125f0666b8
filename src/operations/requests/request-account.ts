// Derives the account of a request from its plan. Planning opens secrets and starts helper containers, so listings and
// pull requests foresee the same effects from the archive's manifest instead.

import { Fault, ignoreFault } from '../../core/fault.ts';
import { redactJson } from '../../core/redact-json.ts';
import { buildAccount, type RequestAccount, type StackEffects } from '../../core/request/account.ts';
import type { Discard } from '../../core/request/discard.ts';
import { getRequestTarget, isInPlaceRequest, type Request } from '../../core/spec/kinds/request.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import { listRecoverSteps } from '../../state/request-subjects.ts';
import type { OperationContext } from '../context.ts';
import { reviewParts } from '../restore/partial/review-parts.ts';
import { foreseeRestoreEffects, readDeployedEffects } from '../restore/plan/stack-effects.ts';
import { listMemberRequests } from '../restore/recover/plan-recover.ts';
import { listRequestDiscards } from './request-discards.ts';
import { checkRequestStorage } from './request-storage.ts';

/** `work` is null if the request is not planned. The result is not redacted. */
export async function accountForRequest(
  ctx: OperationContext,
  request: Request,
  work: RequestOperation | null,
  signal: AbortSignal,
): Promise<RequestAccount> {
  const details = await describeStorage(ctx, request, signal);
  if (work === null)
    return foreseeAccount(
      ctx,
      request,
      { details, discards: await listRequestDiscards(ctx, request, signal).catch(ignoreFault) },
      signal,
    );
  const stacks = (await listEffects(ctx, work, signal).catch(ignoreFault)) ?? [];
  return buildAccount(request, { stacks, details, isPlanned: true });
}

/** Takes the results of `checkRequestStorage` and `listRequestDiscards`. The result is not redacted. */
export async function foreseeAccount(
  ctx: OperationContext,
  request: Request,
  {
    details,
    discards,
  }: { readonly details: readonly string[] | undefined; readonly discards: readonly Discard[] | null },
  signal: AbortSignal,
): Promise<RequestAccount> {
  const foreseen = (await foreseeEffects(ctx, request, signal).catch(ignoreFault)) ?? [];
  const stacks = foreseen.map((effects) => ({
    ...effects,
    replaced: (discards ?? [])
      .filter(({ stack }) => stack === effects.stack)
      .map(({ kind, name, node }) => ({ kind, name, ...(node && { node }) })),
  }));
  return buildAccount(request, { stacks, details: details ?? [], isPlanned: false });
}

/** Measuring sizes must not delay a request for long. */
const MEASURE_TIMEOUT_MS = 60_000;

/** Call this just before the claim, while the data still exists. A failure does not block the request. */
export async function storeAccount(
  ctx: OperationContext,
  id: string,
  request: Request,
  work: RequestOperation,
  signal: AbortSignal,
): Promise<void> {
  const { state, clock, redact } = ctx.deps;
  const limited = AbortSignal.any([signal, AbortSignal.timeout(MEASURE_TIMEOUT_MS)]);
  try {
    const account = redactJson(await accountForRequest(ctx, request, work, limited), redact);
    const discards = await listRequestDiscards(ctx, request, limited).catch(ignoreFault);
    state.request.discards.put(id, {
      id,
      discards: discards?.length ? discards : null,
      account,
      endedAtMs: clock.nowMs(),
    });
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
  }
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

async function listEffects(
  ctx: OperationContext,
  work: RequestOperation,
  signal: AbortSignal,
): Promise<readonly StackEffects[]> {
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
      return applied ? [await readDeployedEffects(ctx, applied, target, signal, { ...overrides, secrets })] : [];
    }
  }
}

async function foreseeEffects(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<readonly StackEffects[]> {
  if (isInPlaceRequest(request)) return [];
  if (request.kind === 'Recover') {
    const members = await listMemberRequests(ctx, request, signal);
    return Promise.all(members.map((member) => foreseeRestoreEffects(ctx, member, signal)));
  }
  const { stack, archive } = request;
  if (request.kind === 'Restore' && request.only) {
    const { applied, facts } = await reviewParts(ctx, request, request.only, signal);
    return [
      {
        ...(await readDeployedEffects(ctx, applied, stack, signal)),
        writable: [...facts.exposed, ...facts.unarchived],
      },
    ];
  }
  const target = getRequestTarget(request);
  const secrets = request.kind === 'Clone' ? (request.secrets ?? 'mint') : 'copy';
  if (archive !== undefined)
    return [await foreseeRestoreEffects(ctx, { ...request, archive, target, secrets }, signal)];
  const applied = ctx.deps.store.applied(stack);
  return applied ? [await readDeployedEffects(ctx, applied, target, signal, { ...request, secrets })] : [];
}
