// Proposes `onFailure: rollback-if-safe` for the stacks that a rollback cannot harm, and finds those that nothing guards against
// a bad update.
import { findSafeguards } from '../../core/hook/safeguards.ts';
import type { UpdateGap } from '../../core/protect/report.ts';
import { formatHazards, type Hazard, ROLLBACK_ADVICE } from '../../core/protect/rollback-hazards.ts';
import type { YamlEdit } from '../../core/spec/edit-yaml.ts';
import type { Fleet } from '../../core/spec/kinds/fleet.ts';
import type { Stack } from '../../core/spec/kinds/stack.ts';
import { resolveSettings } from '../../core/spec/load/settings.ts';
import { findRollbackHazards } from '../../operations/deploy/rollback-hazards.ts';
import { findStackSafeguards } from '../../operations/hooks/stack-safeguards.ts';
import { hasPlainRollback, isRollbackOfProtect } from '../../operations/protection/protect-rollback.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import type { Deployed, Run } from './survey-stacks.ts';

/** The stacks that share one settings file, with the settings that they have once the proposal is committed. */
export interface GuardInput {
  readonly copies: readonly Deployed[];
  readonly document: Stack;
  readonly fleet: Fleet | null;
  /** The stacks that have data in their backups. */
  readonly backedUp: readonly string[];
}

export interface GuardProposal {
  readonly edits: readonly YamlEdit[];
  readonly unguarded: readonly UpdateGap[];
  readonly unsafeRollbacks: readonly UpdateGap[];
}

export async function proposeGuard({ ctx, signal }: Run, input: GuardInput): Promise<GuardProposal> {
  const { copies, document, fleet, backedUp } = input;
  const found = new Set<Hazard>();
  for (const { declared, next } of copies) {
    const applied = ctx.deps.store.applied(declared.name);
    const version = { ...next.subject, stack: declared };
    if (applied) for (const hazard of await findRollbackHazards(ctx, applied, version, signal)) found.add(hazard);
  }
  const hazards = [...found];
  const toGaps = (stacks: readonly Deployed[], message: string): readonly UpdateGap[] =>
    stacks.map(({ declared }) => ({ stack: declared.name, hazards, message }));
  const nothing = { edits: [], unguarded: [], unsafeRollbacks: [] };
  const onFailure = document.onFailure ?? fleet?.defaults?.onFailure;
  const reason = `it has ${hazards.length > 0 ? formatHazards(hazards) : '`onFailure: hold`'}`;
  const { file, declared, next } = copies[0]!;
  const { commit } = ((await readCurrentFleet(ctx)) ?? next.subject.snapshot).revision;
  const converts =
    document.onFailure === 'rollback' &&
    hasPlainRollback(file.text ?? '') &&
    (hazards.length === 0 || (await isRollbackOfProtect(ctx, declared, commit)));
  if (onFailure === 'rollback' && !converts)
    return {
      ...nothing,
      unsafeRollbacks: hazards.length > 0 ? toGaps(copies, `${reason}, so ${ROLLBACK_ADVICE}`) : [],
    };
  const isDue = converts || (onFailure === undefined && hazards.length === 0);
  const edits = isDue ? [{ path: ['onFailure'], value: 'rollback-if-safe' }] : [];
  if (onFailure !== 'hold' && hazards.length === 0) return { ...nothing, edits };

  const { safeUpdates, acceptsInconclusive } = resolveSettings(document, fleet);
  const isRehearsed = ({ declared, next }: Deployed): boolean => {
    const { safeUpdates: _setting, acceptsInconclusive: _accepts, ...rest } = declared;
    const stack = { ...rest, ...(safeUpdates && { safeUpdates }), ...(acceptsInconclusive && { acceptsInconclusive }) };
    return backedUp.includes(declared.name)
      ? findSafeguards(stack, () => true) !== undefined
      : findStackSafeguards(ctx.deps, stack, next.subject.snapshot.fleet) !== undefined;
  };
  const unrehearsed = copies.filter((copy) => !isRehearsed(copy));
  return { ...nothing, edits, unguarded: toGaps(unrehearsed, reason) };
}
