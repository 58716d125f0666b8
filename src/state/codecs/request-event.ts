// The message of a `Request` event, which starts with the request's ID.
import type { StackEvent } from '../../core/status/event.ts';

export const isEventOfRequest = ({ reason, message }: StackEvent, id: string): boolean =>
  reason === 'Request' && message.startsWith(`${id} `);
