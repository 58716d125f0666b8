// Runs one attempt of a hook action. The definitions of the actions are in core, which does no I/O.
import { findProgram, type HookAction } from '../core/hook/action.ts';
import { evaluateCondition } from '../core/hook/actions/if.ts';
import { retryDuringOutage } from './engine-outage.ts';
import { runJob } from './job.ts';
import { type ActionContext, type ActionOutcome, done, halted } from './outcome.ts';

const POLL_MS = 1_000;

export async function runAction(ctx: ActionContext, action: HookAction): Promise<ActionOutcome> {
  switch (action.kind) {
    case 'job':
    case 'exec':
    case 'http':
      return await runJob(ctx, findProgram(action)!);
    case 'halt':
      return halted(action.reason);
    case 'if':
      return {
        ...done(),
        branch: evaluateCondition(action.test, await ctx.resolve(action.value, null)) ? 'yes' : 'no',
      };
    case 'wait-healthy':
      await waitUntilHealthy(ctx, action.services);
      return done();
    case 'scale':
      for (const [service, target] of Object.entries(action.targets)) await ctx.scale(service, target, ctx.signal);
      return done();
    case 'backup':
      await ctx.ports.backup(action.reason, ctx.signal, ctx.clock.nowMs() + action.timeoutMs);
      return done();
    case 'sleep':
      await ctx.clock.sleep(action.ms, ctx.signal);
      return done();
  }
}

/** Polls until the services are healthy or the action times out. */
async function waitUntilHealthy(ctx: ActionContext, services: readonly string[] | null): Promise<void> {
  const { clock, ports, signal, log } = ctx;
  let lastMessage = '';
  for (;;) {
    const unhealthy = await retryDuringOutage(ctx, signal, () => ports.unhealthy(services, signal));
    if (unhealthy.length === 0) return;
    const message = `not healthy yet: ${unhealthy.join(', ')}`;
    if (message !== lastMessage) log.note(message);
    lastMessage = message;
    await clock.sleep(POLL_MS, signal);
  }
}
