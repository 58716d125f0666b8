// The `wait-healthy` action polls until the services are healthy or the action times out.
import type { ActionOf } from '../../core/hook/action.ts';
import { retryDuringOutage } from '../engine-outage.ts';
import { type ActionContext, type ActionOutcome, done } from '../outcome.ts';

const POLL_MS = 1_000;

export async function waitHealthy(ctx: ActionContext, action: ActionOf<'wait-healthy'>): Promise<ActionOutcome> {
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
