// Completes the pull request preview of a stack that does not run the tracked branch, because it is held, rolled back,
// failing or waiting. The diff of such a stack also contains what was merged earlier, so the pull request's own effect
// is found by comparing the stack's version on the branch with the proposed one.

import type { StackReport } from '../../core/markdown/plan.ts';
import { toRisks } from '../../core/plan/review.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { StackHold } from '../../core/status/stack-holds.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import { describeRollbackEnd, listReturningServices } from '../deploy/rollback-end.ts';
import { isUnexpired } from '../guards/active-holds.ts';
import { listOpenPullRequests } from '../pull-requests/follow.ts';
import type { SectionInput } from '../pull-requests/section.ts';
import { describeHoldEnd, findBoundHold } from '../reconcile/bound-holds.ts';
import { readRollback } from '../reconcile/wanted-version.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { readBriefSummary } from '../status/read-summary.ts';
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
  const { holds, problem } = readBriefSummary(deps, name);
  // The pull request itself may add or remove `suspend`, so the merged declaration decides that.
  const isSuspendedInGit = stack.suspend ? isUnexpired(stack.suspend, deps.clock.nowMs()) : false;
  if (!report.diff || !(holds.length > 0 || isSuspendedInGit || rollback || problem)) return report;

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
  if (isSuspendedInGit)
    notes.push('The stack is suspended in stack.yaml, so it is not deployed until `suspend` is removed.');
  notes.push(...holds.flatMap((hold) => (hold.kind === endedHold?.kind ? [] : describeHold(name, hold))));
  if (rollback && !rollback.isHeld && !rollback.isImageOnly && rollback.jobs === undefined) {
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

/** A hold's own message is not quoted, because it may name private paths or quote the stack's data. */
function describeHold(stack: string, { kind, service, rollback, end }: StackHold): readonly string[] {
  const details = `\`windlass get ${stack}\` says why`;
  if (rollback?.isHeld)
    return [`The stack is rolled back, and nothing is deployed until \`windlass resume ${stack}\`.`];
  if (kind === 'start-check')
    return [`The stack is held to prevent a loss, which may hold this change too; ${details}.`];
  if (kind === 'gate') return [`An earlier update has not passed its rehearsal, and is part of this one; ${details}.`];
  if (service !== '' || !['suspended', 'stopped', 'held'].includes(kind)) return [];
  return [`The stack is ${kind}, so it is not deployed until that ends: ${end.help}.`];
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
