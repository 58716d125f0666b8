// Builds the server-sent events of the API's streams.
import type { EventStream, StreamMessage } from '../context.ts';
import type { StreamMessages } from './results.ts';

export type MessageName = keyof StreamMessages;

export const createMessage = <Name extends MessageName>(
  event: Name,
  data: StreamMessages[Name],
  id?: number,
): StreamMessage => ({ event, data: JSON.stringify(data), ...(id !== undefined && { id: String(id) }) });

/** A handler returns this to answer with server-sent events, until `produce` ends. */
export class StreamReply {
  readonly produce: (stream: EventStream) => Promise<void>;

  constructor(produce: (stream: EventStream) => Promise<void>) {
    this.produce = produce;
  }
}
