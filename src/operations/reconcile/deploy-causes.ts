// Finds what makes a deploy necessary, and keeps the inputs of the applied state that this takes.
import { isDeepStrictEqual } from 'node:util';
import type { Applied } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { hasOutsideInputs, listCauses, type OutsideInputs, type RunCause } from '../../core/status/run-cause.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { isRollback } from './wanted-version.ts';

const MAX_SEARCHED_RUNS = 50;

/** Returns the newest run that tried to change the stack, apart from heals and from rollbacks that git did not ask for. */
export const findLastDeploy = ({ store }: Dependencies, stack: string): RunRecord | undefined =>
  listChangingRuns(store, { stack, limit: MAX_SEARCHED_RUNS }).find(({ operation, causes }) =>
    causes ? !causes.some(({ kind }) => kind === 'drift' || kind === 'rollback') : operation === 'deploy',
  );

/** A SOPS secret is left out, because only a commit changes it. */
function readOutsideInputs({ resolved: { secrets, marks = {}, fingerprints = {} } }: EvaluatedStack): OutsideInputs {
  const values = secrets.filter(({ scheme, ref }) => scheme !== 'sops' && marks[ref]);
  return {
    'host-file': Object.fromEntries(Object.entries(fingerprints).map(([path, found]) => [path, found ?? ''])),
    secret: Object.fromEntries(values.map(({ key, ref }) => [key, marks[ref] ?? ''])),
  };
}

/**
 * Records the inputs whenever they resolve to the applied state. An edit that changes nothing, such as a comment in a
 * `.env`, is then not taken for the cause of a later deploy.
 */
export function recordAppliedInputs({ state }: Dependencies, evaluated: EvaluatedStack, applied: Applied | null): void {
  const { digest } = evaluated.resolved.desired;
  if (digest !== applied?.desired.digest) return;
  const record = { digest, inputs: readOutsideInputs(evaluated) };
  if (hasOutsideInputs(record.inputs) && !isDeepStrictEqual(state.stack.appliedInputs.get(evaluated.name), record))
    state.stack.appliedInputs.put(evaluated.name, record, 'soon');
}

/** Call this before the deploy stores its attempt. */
export async function findDeployCauses(ctx: OperationContext, evaluated: EvaluatedStack): Promise<readonly RunCause[]> {
  const { state, redact } = ctx.deps;
  const { name, applied, attempt, diff, images, resolved, snapshot } = evaluated;
  if (isRollback(evaluated)) return [{ kind: 'rollback' }];
  const isUnfinished = attempt !== null && attempt.operation !== 'heal';
  if (diff.situation === 'drift' && !isUnfinished) return [{ kind: 'drift' }];
  // A retry has the causes of its first try. So has the return to the applied state, for which they were undone.
  const isRetry = isAttemptOf(attempt, evaluated) && attempt?.revision === snapshot.revision.commit;
  const isRevert = resolved.desired.digest === applied?.desired.digest && diff.situation !== 'update';
  const earlier = isUnfinished && (isRetry || isRevert) ? findLastDeploy(ctx.deps, name)?.causes : undefined;
  if (earlier) return earlier;
  // A restored stack has the files and secrets of its archive, so all that differs is that git's version returns.
  if (!applied || state.archive.syntheticCommits.get(applied.revision)) return [{ kind: 'commit' }];
  const recorded = state.stack.appliedInputs.get(name);
  const facts = {
    before: recorded?.digest === applied.desired.digest ? recorded.inputs : null,
    after: readOutsideInputs(evaluated),
    images: resolved.desired.services.flatMap(({ name, image, build }) =>
      images.updates[name] && !build ? image : [],
    ),
  };
  const hasOthers = listCauses({ ...facts, isChangedInGit: false }).length > 0;
  const mayHaveOthers = facts.before === null && hasOutsideInputs(facts.after);
  const isChangedInGit = await hasChangedInGit(ctx, evaluated, applied, hasOthers || mayHaveOthers);
  return listCauses({ ...facts, isChangedInGit }).map((cause) =>
    cause.name ? { ...cause, name: redact(cause.name) } : cause,
  );
}

/** Comparing two commits may take two calls of Compose, so it is done only if something else can explain the deploy. */
async function hasChangedInGit(
  { versions }: OperationContext,
  { name, snapshot, resolved }: EvaluatedStack,
  applied: Applied,
  isInDoubt: boolean,
): Promise<boolean> {
  if (applied.revision === snapshot.revision.commit) return false;
  if (!isInDoubt) return true;
  const comparison = await versions.compare(name, applied.revision, snapshot.revision.commit, { areTrusted: true });
  return comparison === 'unknown'
    ? applied.desired.inputDigest !== resolved.desired.inputDigest
    : comparison !== 'same';
}
