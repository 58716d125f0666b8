// Maps each kind of hook action to its implementation and to the work that it can leave behind after a crash.
import type { ActionOf, ConditionTest, HookAction } from '../core/hook/action.ts';
import { retryDuringOutage } from './engine-outage.ts';
import { runExec, runHttp, runJob } from './job.ts';
import { type ActionContext, type ActionOutcome, done, halted } from './outcome.ts';

const POLL_MS = 1_000;

/** `scale` and `backup` trigger no hooks of their own. `halt` skips the rest of the sequence, and the phase succeeds. */
export async function runAction(ctx: ActionContext, action: HookAction): Promise<ActionOutcome> {
  switch (action.kind) {
    case 'job':
      return await runJob(ctx, action.job);
    case 'exec':
      return await runExec(ctx, action);
    case 'http':
      return await runHttp(ctx, action.call);
    case 'wait-healthy':
      return await waitHealthy(ctx, action);
    case 'halt':
      return halted(action.reason);
    case 'if':
      return {
        ...done(),
        branch: evaluateCondition(action.test, await ctx.resolve(action.value, null)) ? 'yes' : 'no',
      };
    case 'scale':
      for (const [service, target] of Object.entries(action.targets)) await ctx.scale(service, target, ctx.signal);
      return done();
    case 'backup':
      await ctx.ports.backup(action.reason, ctx.signal, ctx.clock.nowMs() + ctx.action.timeoutMs);
      return done();
    case 'sleep':
      await ctx.clock.sleep(action.ms, ctx.signal);
      return done();
  }
}

function evaluateCondition(test: ConditionTest, value: string): boolean {
  switch (test.kind) {
    case 'equals':
      return value === test.to;
    case 'not-equals':
      return value !== test.to;
    case 'in':
      return test.list.includes(value);
    case 'empty':
      return (value === '') === test.expected;
  }
}

/** Polls until the services are healthy or the action times out. */
async function waitHealthy(ctx: ActionContext, action: ActionOf<'wait-healthy'>): Promise<ActionOutcome> {
  const { clock, ports, signal, log } = ctx;
  let lastMessage = '';
  for (;;) {
    const unhealthy = await retryDuringOutage(ctx, signal, () => ports.unhealthy(action.services, signal));
    if (unhealthy.length === 0) return done();
    const message = `not healthy yet: ${unhealthy.join(', ')}`;
    if (message !== lastMessage) log.note(message);
    lastMessage = message;
    await clock.sleep(POLL_MS, signal);
  }
}

/** The work that an interrupted attempt may have left running, which determines whether it is safe to repeat. */
export type LeftoverKind = 'nothing' | 'container' | 'exec' | 'unknown';

export function classifyLeftover(action: HookAction): LeftoverKind {
  const kind = action.kind === 'job' ? action.job.context : action.kind;
  switch (kind) {
    case 'container':
      return 'container';
    case 'exec':
      return 'exec';
    case 'http':
    case 'backup':
      // There is no way to find out whether the request or backup took effect.
      return 'unknown';
    default:
      return 'nothing';
  }
}
