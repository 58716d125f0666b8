// Passes the progress of the controller's deploys to the commands that wait for them.
import { oneLine } from '../../core/escape-text.ts';
import { isRedundantProgress } from '../../core/status/compose-progress.ts';
import type { Observer } from '../../engine/observer.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { listOutermostRuns } from '../../state/live-runs.ts';
import type { DeployStep } from '../../state/records/deploy-steps.ts';

/** The steps of all stacks are stored together at this interval, because each write waits for the disk. */
const FLUSH_MS = 250;
const MAX_STEPS = 200;
const MAX_LINE_LENGTH = 300;

/** Returns a function that creates the observer of one deploy. */
export function createStepRecorder({ state, clock, redact }: Dependencies): (stack: string) => Observer {
  let unstored: Omit<DeployStep, 'seq'>[] = [];
  const flush = (): void => {
    const steps = unstored;
    unstored = [];
    if (steps.length === 0) return;
    try {
      const stored = state.controller.deploySteps.get() ?? [];
      const nextSeq = (stored.at(-1)?.seq ?? 0) + 1;
      const added = steps.map((step, index) => ({ ...step, seq: nextSeq + index }));
      state.controller.deploySteps.put([...stored, ...added].slice(-MAX_STEPS));
    } catch {
      // The error is ignored, because the deploy itself reports that the state cannot be written.
    }
  };
  return (stack) => {
    let lastLine = '';
    return {
      onNote(_phase, _target, step, _slot, line) {
        // Each replica of a service announces the same change, so a repeated line is dropped.
        if (line === lastLine || isRedundantProgress(step, line)) return;
        lastLine = line;
        if (unstored.length === 0) void clock.sleep(FLUSH_MS, undefined, true).then(flush, flush);
        unstored.push({ atMs: clock.nowMs(), stack, line: oneLine(redact(line)).slice(0, MAX_LINE_LENGTH) });
      },
      onTargetEnd(_phase, _target, _slot, error) {
        // The steps are stored at once, because a failure may end a command's wait, and the last steps matter most.
        if (error) flush();
      },
    };
  };
}

/** Returns a function that lists the new steps of these stacks. Its first result includes those of a running deploy. */
export function followSteps({ state, store }: Dependencies, stacks: readonly string[]): () => readonly DeployStep[] {
  const selected = new Set(stacks);
  let lastSeq: number | undefined;
  const isOfRunningDeploy = ({ stack, atMs }: DeployStep): boolean =>
    listOutermostRuns(store, stack).some(({ outcome, startedAtMs }) => outcome === 'running' && startedAtMs <= atMs);
  return () => {
    const stored = state.controller.deploySteps.get() ?? [];
    const steps = stored.filter(
      (step) => selected.has(step.stack) && (lastSeq === undefined ? isOfRunningDeploy(step) : step.seq > lastSeq),
    );
    lastSeq = stored.at(-1)?.seq ?? 0;
    return steps;
  };
}
