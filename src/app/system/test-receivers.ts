// Sends a test message straight to the receivers of notifications, without the queue of messages or a controller.
import { randomUUID } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import type { Notification } from '../../core/notify/notification.ts';
import type { ReceiverKind } from '../../core/notify/receiver-settings.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Call } from '../call.ts';

export interface ReceiverTest {
  readonly name: string;
  readonly kind: ReceiverKind;
  /** False also if only some recipients of an e-mail were accepted. */
  readonly ok: boolean;
  /** What went wrong, or null. */
  readonly error: string | null;
}

/** Tests all receivers unless `name` is given, whatever their filters. Throws USAGE if there is none. */
export async function testReceivers(
  { deps }: OperationContext,
  { name }: { readonly name?: string | undefined },
  call: Call,
): Promise<readonly ReceiverTest[]> {
  const { receivers = [] } = deps;
  if (receivers.length === 0)
    throw new Fault('USAGE', 'no receiver is configured: add one under `notify` in windlass.yaml, or pass --config');
  const selected = receivers.filter((receiver) => name === undefined || receiver.name === name);
  if (selected.length === 0) {
    const names = receivers.map((receiver) => receiver.name).join(', ');
    throw new Fault('USAGE', `there is no receiver named ${name}; the receivers are ${names}`);
  }
  return Promise.all(
    selected.map(async (receiver) => {
      const notification = createTestMessage(receiver.name, deps.clock.nowMs(), '`windlass notify test`');
      const result = await receiver.send(notification, call.signal);
      const error = result.outcome === 'delivered' ? (result.warning ?? null) : result.detail;
      return { name: receiver.name, kind: receiver.kind, ok: error === null, error };
    }),
  );
}

export const createTestMessage = (receiver: string, nowMs: number, command: string): Notification => ({
  id: randomUUID(),
  time: new Date(nowMs).toISOString(),
  level: 'info',
  status: 'notice',
  topic: 'test',
  reason: 'Test',
  title: 'Test message from Windlass',
  message: `The receiver ${receiver} works. This message was sent by ${command}.`,
});
