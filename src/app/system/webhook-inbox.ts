// Passes webhook deliveries from the server to the controller of the same `App`, which may not have started yet.
import { WebhookInbox } from '../../controller/watch/webhook.ts';
import type { OperationContext } from '../../operations/context.ts';

const inboxes = new WeakMap<OperationContext, WebhookInbox>();

export function getWebhookInbox(ctx: OperationContext): WebhookInbox {
  const inbox = inboxes.get(ctx) ?? new WebhookInbox();
  inboxes.set(ctx, inbox);
  return inbox;
}
