// A simulated fleet whose controller has receivers that record what they get.
import type { Notification } from '../../../src/core/notify/notification.ts';
import type { ReceiverFilter, ReceiverKind } from '../../../src/core/notify/receiver-settings.ts';
import type { Receiver, SendResult } from '../../../src/ports/receiver.ts';
import { NodeFleet } from '../node-fleet.ts';

export interface TestReceiver extends Receiver {
  readonly delivered: Notification[];
  readonly attempts: { readonly id: string; readonly atMs: number }[];
  /** `hang` never answers. */
  answer: SendResult | 'hang';
  /** Returns the messages since the last call, as `status reason subject`. */
  take(): string[];
}

export class NotifyFleet extends NodeFleet {
  receivers: Receiver[] = [];
  overrides: object = {};

  addReceiver(name: string, settings: ReceiverFilter & { readonly kind?: ReceiverKind } = {}): TestReceiver {
    const { clock } = this.sim;
    let taken = 0;
    const receiver: TestReceiver = {
      name,
      kind: 'webhook',
      ...settings,
      delivered: [],
      attempts: [],
      answer: { outcome: 'delivered' },
      async send(notification, signal) {
        receiver.attempts.push({ id: notification.id, atMs: clock.nowMs() });
        while (receiver.answer === 'hang') await clock.sleep(1_000, signal);
        if (receiver.answer.outcome === 'delivered') receiver.delivered.push(notification);
        return receiver.answer;
      },
      take() {
        const messages = receiver.delivered.slice(taken);
        taken = receiver.delivered.length;
        return messages.map(({ status, reason, request, stack, node }) =>
          `${status} ${reason} ${request ?? stack ?? node ?? ''}`.trim(),
        );
      },
    };
    this.receivers.push(receiver);
    return receiver;
  }

  override create() {
    Object.assign(this.sim.deps, { receivers: this.receivers, ...this.overrides });
    return super.create();
  }

  /** Also reopens the state, so that nothing in memory survives. */
  async restart(): Promise<void> {
    await this.stop();
    this.sim.crash();
    await this.start();
  }

  async runOnce(): Promise<void> {
    await this.sim.run(this.create().runOnce());
    await this.stop();
  }
}
