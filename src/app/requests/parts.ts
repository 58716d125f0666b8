// Tells a requester on the controller's host which parts of a stack an archive can bring back, and what a choice does.

import type { PartialRestoreFacts } from '../../core/request/partial-restore.ts';
import type { Request } from '../../core/spec/kinds/request.ts';
import type { OperationContext } from '../../operations/context.ts';
import { reviewRequestSecrets, type SecretsReview } from '../../operations/requests/request-secrets.ts';
import { listOfferedParts, toExactName } from '../../operations/restore/partial/choose-parts.ts';
import { readDeployedParts, reviewParts, type StackArchive } from '../../operations/restore/partial/review-parts.ts';
import type { Call } from '../call.ts';

export interface OfferedPart {
  /** The name that selects the part in `--only`. */
  readonly name: string;
  /** The services that write it. */
  readonly services: readonly string[];
}

export async function listParts(
  ctx: OperationContext,
  request: StackArchive,
  { signal }: Call,
): Promise<readonly OfferedPart[]> {
  const { parts } = await readDeployedParts(ctx, request, signal);
  return listOfferedParts(parts).map((part) => ({ name: toExactName(parts, part), services: part.writers }));
}

/** Throws NOT_FOUND or USAGE if the parts cannot be restored from this archive. */
export async function describeParts(
  ctx: OperationContext,
  request: StackArchive & { readonly only: readonly string[] },
  { signal }: Call,
): Promise<PartialRestoreFacts> {
  return (await reviewParts(ctx, request, request.only, signal)).facts;
}

export const reviewSecrets = (
  ctx: OperationContext,
  { request }: { readonly request: Request },
  { signal }: Call,
): Promise<SecretsReview> => reviewRequestSecrets(ctx, request, signal);
