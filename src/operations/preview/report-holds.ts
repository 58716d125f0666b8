// Completes the pull request preview of a stack that does not run the tracked branch, because it is held, rolled back,
// failing or waiting. The diff of such a stack also contains what was merged earlier, so the pull request's own effect
// is found by comparing the stack's version on the branch with the proposed one.

import type { StackReport } from '../../core/markdown/plan.ts';
import { toRisks } from '../../core/plan/review.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import { describeRollbackEnd, listReturningServices } from '../deploy/rollback-end.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import { listOpenPullRequests } from '../pull-requests/follow.ts';
import type { SectionInput } from '../pull-requests/section.ts';
import { describeHoldEnd, findBoundHold } from '../reconcile/bound-holds.ts';
import { readRollback } from '../reconcile/wanted-version.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { PreviewNodes } from './preview-nodes.ts';
import { usesChangedFile } from './tracked-inputs.ts';

export async function reportHolds(
  input: SectionInput,
  nodes: PreviewNodes,
  evaluated: EvaluatedStack,
  report: StackReport,
): Promise<StackReport> {
  const { deps } = input.ctx;
  const { name, stack, applied, snapshot } = evaluated;
  const rollback = readRollback(deps, name);
  const hold = selectActiveHold(stack, deps.store.holds(name), deps.clock.nowMs());
  const isUnready = deps.store.conditions(name).some(({ type, status }) => type === 'Ready' && status === 'False');
  if (!report.diff || !(hold || rollback || isUnready)) return report;

  const readVersion = (commit: string) => nodes.forNode(getNodeName(name)).resolver.readVersion(name, commit);
  const proposed = await readVersion(snapshot.revision.commit);
  const tracked = await readVersion(input.snapshot.revision.commit);
  // A preview replaces private values with placeholders, which may hide that the stack mounts one of the changed files.
  const hasPrivatePaths = applied && (applied.desired.hasPrivateEnv || applied.desired.hostInputs);
  const mayChange = hasPrivatePaths && usesChangedFile(deps.settings, applied.desired, input.changedPaths);
  const isSame = proposed !== null && proposed.digest === tracked?.digest && !mayChange;
  if (isSame && !report.settings?.length) return { name, outcome: 'unchanged' };

  const [risks, notes] = [[...(report.risks ?? [])], [...(report.notes ?? [])]];
  let { outcome } = report;
  const endedHold = isSame ? undefined : findBoundHold(deps, name);
  if (endedHold) risks.push(...toRisks('hold', [describeHoldEnd(endedHold)]));
  if (hold && hold.kind !== endedHold?.kind)
    notes.push(`The stack is ${hold.kind}, so it is not deployed until it is resumed.`);
  if (rollback?.isHeld)
    notes.push(`The stack is rolled back, and nothing is deployed until \`windlass resume ${name}\`.`);
  else if (rollback && !rollback.isImageOnly && rollback.jobs === undefined) {
    const rejected = await readVersion(rollback.revision);
    if (rejected && proposed?.digest === rejected.digest && !mayChange)
      notes.push('This version was rolled back, so it is not deployed again.');
    else if (!isSame) {
      const returning = listReturningServices(rollback, {
        rejected,
        proposed,
        target: await readVersion(rollback.instead),
      });
      const isInEffect = !rejected || !tracked || tracked.digest === rejected.digest;
      if (isInEffect || returning.length > 0) risks.push(...toRisks('rollback', [describeRollbackEnd(returning)]));
      // Leave out the services that the pull request itself changes to the rejected version, since that is no side
      // effect.
      const unasked = returning.filter(
        (service) => !tracked || tracked.services.get(service) === proposed?.services.get(service),
      );
      const isUnknown = isInEffect && !(rejected && proposed);
      if ((unasked.length > 0 || isUnknown) && !isResumed(input, name, rollback)) {
        if (outcome !== 'blocked') outcome = 'needs-resume';
        notes.push(
          `Fix or revert ${unasked.join(', ') || 'what was rolled back'} first. If this change is the cure, run \`windlass resume ${name}\`, which deploys the rolled back version again and lets this check pass.`,
        );
      }
    }
  }
  return { ...report, outcome, risks, notes };
}

/**
 * Whether the operator has resumed this version while the pull request was open. The commit of a merge queue belongs to
 * no one pull request, so any open one counts for it.
 */
function isResumed(
  { ctx: { deps }, head, isQueued }: SectionInput,
  stack: string,
  { digest }: RollbackRecord,
): boolean {
  const resumed = deps.state.stack.resumedRollbacks.get(stack);
  if (resumed?.digest !== digest) return false;
  return listOpenPullRequests(deps).some(
    ({ number, headCommit }) => (isQueued || headCommit === head) && resumed.pullRequests.includes(number),
  );
}
