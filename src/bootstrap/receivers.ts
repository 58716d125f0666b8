// Creates the receivers of notifications. The senders are loaded with the first message.
import type { ReceiverSettings } from '../core/notify/receiver-settings.ts';
import type { Clock } from '../ports/clock.ts';
import type { Receiver } from '../ports/receiver.ts';

export function createReceiver(settings: ReceiverSettings, clock: Clock): Receiver {
  const { name, kind, levels, stacks } = settings;
  return {
    name,
    kind,
    ...(levels && { levels }),
    ...(stacks && { stacks }),
    async send(notification, signal) {
      const { sendNotification } = await import('../adapters/notify/send.ts');
      return sendNotification(settings, notification, { env: process.env, nowMs: clock.nowMs(), signal });
    },
  };
}
