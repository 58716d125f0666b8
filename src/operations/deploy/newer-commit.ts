// Decides what a running deploy does when a newer commit arrives. The deploy stops waiting, but it lets a running
// migration finish unless the newer commit fixes that migration.

import { isOneShotFixed } from '../../core/diff/job-fixes.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { NewerCommit, RunContext } from '../runtime/stack-runtime.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import type { DeployRun } from './deploy-run.ts';
import { createJobReporter } from './report-waiting.ts';

/**
 * Returns the newest commit, which may fix a running job. It returns null during a rollback, whose jobs come from an
 * older commit, so that any newer commit would look like a fix.
 */
export const findPossibleFix = (run: DeployRun, { rolledBackFrom }: EvaluatedStack): FleetSnapshot | null =>
  rolledBackFrom ? null : (run.controller?.getNewest() ?? null);

/** Returns undefined for a deploy that nothing supersedes. */
export function trackNewerCommit(run: DeployRun, evaluated: EvaluatedStack, ctx: RunContext): NewerCommit | undefined {
  const signal = run.controller?.superseded.get(evaluated.name);
  if (!signal) return undefined;
  const reportJob = createJobReporter(run.deps, evaluated.name, (line) => ctx.note(line));
  const checked = new Map<string, FleetSnapshot>();
  return {
    signal,
    async endsOneShot(service, container) {
      const snapshot = findPossibleFix(run, evaluated);
      const stack = snapshot?.fleet.stacks.get(evaluated.name);
      if (snapshot && stack && checked.get(service) !== snapshot) {
        checked.set(service, snapshot);
        // A commit that cannot be resolved fixes nothing. Its own reconcile reports why.
        const resolved = await run.ctx
          .forStack(evaluated.stack)
          .resolver.resolve(stack, snapshot, ctx.signal)
          .catch(() => null);
        const project = await evaluated.resolved.project(ctx.signal).catch(() => ({ services: {} }));
        const before = { desired: evaluated.resolved.desired, project, files: evaluated.stack.files };
        if (resolved && isOneShotFixed(service, before, { desired: resolved.desired, files: stack.files })) return true;
      }
      reportJob(`service ${service}`, `push a change to its command or run \`docker stop ${container}\``);
      return false;
    },
  };
}
