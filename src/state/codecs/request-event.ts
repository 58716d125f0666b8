// The message of a `Request` event, which starts with the request's ID.
import type { StackEvent } from '../../core/status/event.ts';

export const isEventOfRequest = ({ reason, message }: StackEvent, id: string): boolean =>
  reason === 'Request' && message.startsWith(`${id} `);

/** Returns null unless the event says that a request has succeeded. */
export function parseRequestSuccess({ reason, level, message }: StackEvent): { id: string; detail: string } | null {
  const [, id, detail = ''] = /^([\w.-]+) succeeded: (.*)$/s.exec(message) ?? [];
  return reason === 'Request' && level === 'info' && id !== undefined ? { id, detail } : null;
}
