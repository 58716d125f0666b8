// The deploy steps that run pre and post hooks and finish interrupted hook runs.

import { describe } from '../../core/hook/action.ts';
import type { Step } from '../../engine/step.ts';
import { wake } from '../archive/quiesce.ts';
import { type DeployRun, type DeployTarget, judgedOf, setJudged } from '../deploy-run.ts';
import { getAttemptOperation } from '../hooks/completed-phases.ts';
import { cutOf, takeUpHooks } from '../hooks/resume-interrupted.ts';
import { forget, recordOf, summarizeRun } from '../hooks/run-history.ts';
import { runPhase } from '../hooks/run-phase.ts';
import { isSuspended } from '../hooks/supersede.ts';
import { describeLeft } from '../hooks/unfinished-work.ts';
import { actionsOf, dueOf } from '../hooks-of.ts';

/** Creates the step that runs hooks before converge or after settle. Each phase is recorded before the next starts. */
export function runHooks(run: DeployRun, when: 'before' | 'after'): Step<DeployTarget> {
  const { store } = run.house;
  const loadDuePhases = async (ctx: Parameters<typeof judgedOf>[1], name: string) => {
    // The due phases depend on the stored attempt, so there is no need to observe the engine again.
    const evaluated = await judgedOf(run, { cache: ctx.cache, fresh: false }, name);
    return { judged: evaluated, phases: dueOf(evaluated, store.attempt(name))[when] };
  };
  /** The summaries of the phases that ran, by stack name. */
  const summaries = new Map<string, string[]>();
  return {
    name: when === 'before' ? 'pre-hooks' : 'post-hooks',
    title: when === 'before' ? 'run the hooks before the change' : 'run the hooks after the change',
    touches: 'runtime',
    applicable: () => true,
    async check(ctx, { payload }) {
      const { judged: evaluated, phases } = await loadDuePhases(ctx, payload.stack);
      const lines = phases.flatMap((phase) =>
        actionsOf(evaluated.stack, evaluated.at, phase).actions.map((action) => `${phase}: ${describe(action)}`),
      );
      return { satisfied: lines.length === 0, ...(lines.length > 0 ? { note: lines.join('\n') } : {}) };
    },
    async execute(ctx, { payload }) {
      const name = payload.stack;
      const { judged: evaluated, phases } = await loadDuePhases(ctx, name);
      for (const phase of phases) {
        ctx.signal.throwIfAborted();
        const attempt = store.attempt(name);
        if (!attempt) throw new Error(`no deploy attempt is stored for stack ${name}`);
        const result = await runPhase(
          run.bench,
          { ...evaluated, runs: when === 'before' ? 'deployed' : 'this' },
          { operation: getAttemptOperation(attempt), phase, attempt: attempt.count },
          {
            signal: ctx.signal,
            ...getSupersededOption(run, name),
            // Suspension does not stop a restore, because the operator requested it explicitly.
            isSuspended: () => attempt.operation !== 'restore' && isSuspended(run.bench, evaluated.stack),
            note: ctx.note,
          },
        );
        if (result) {
          run.hookEnded(name, recordOf(result.state));
          summaries.set(name, [...(summaries.get(name) ?? []), summarizeRun(result.state)]);
        }
        if (result?.fault) {
          forget(run.bench, result);
          throw result.fault;
        }
        store.putAttempt({ ...attempt, completedPhases: [...attempt.completedPhases, phase] });
        if (result) forget(run.bench, result);
      }
      // The hooks may have kept a manual change to a replica count, so observe again before converging.
      if (when === 'before' && summaries.has(name)) await judgedOf(run, { cache: ctx.cache, fresh: true }, name);
    },
    async verify(ctx, { payload }) {
      const { phases } = await loadDuePhases(ctx, payload.stack);
      return { satisfied: phases.length === 0, note: (summaries.get(payload.stack) ?? []).join('\n') };
    },
  };
}

/** Creates the step that finishes a stack's interrupted hook runs before anything else changes the stack. */
export function finishHooks(run: DeployRun): Step<DeployTarget> {
  return {
    name: 'finish-hooks',
    title: 'finish the hooks of an interrupted run',
    touches: 'runtime',
    applicable: (_ctx, { payload: { stack } }) =>
      describeLeft(run.bench, stack).length > 0 || run.cut?.has(stack) === true,
    check(_ctx, { payload }) {
      const lines = [...describeLeft(run.bench, payload.stack)];
      if (run.cut?.has(payload.stack)) lines.push('a hook phase failed because the controller crashed');
      return { satisfied: lines.length === 0, ...(lines.length === 0 ? {} : { note: lines.join('\n') }) };
    },
    async execute(ctx, { payload }) {
      const resumed = await takeUpHooks(run.bench, [payload.stack], {
        signal: ctx.signal,
        note: ctx.note,
        ended: (stack, hook) => run.hookEnded(stack, hook),
        newest: () => run.judged.get(payload.stack)?.at ?? null,
      });
      await wake(run.bench, payload.stack, ctx.signal);
      // Replica counts have been restored, so evaluate the stack again.
      setJudged(run, ctx, await judgedOf(run, { cache: ctx.cache, fresh: true }, payload.stack));
      // A phase that failed because of the crash fails this attempt too, since its jobs may not be safe to repeat.
      const attempt = run.house.store.attempt(payload.stack);
      const crashFault =
        attempt && resumed.map((result) => cutOf(result, attempt.digest, getAttemptOperation(attempt))).find(Boolean);
      const fault = crashFault ?? run.cut?.get(payload.stack);
      if (fault) throw fault;
    },
  };
}

function getSupersededOption(run: DeployRun, name: string): { superseded?: AbortSignal } {
  const superseded = run.superseded?.get(name);
  return superseded ? { superseded } : {};
}
