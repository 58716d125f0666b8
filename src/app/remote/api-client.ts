// Turns the messages of a controller's API into results, progress notes and the errors that a local service would throw.
import { Fault } from '../../core/fault.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import type { ApiConnection, ApiMessage, ApiRequest } from '../../ports/api-connection.ts';
import { decodeFault, type FaultJson } from './fault-json.ts';

interface ErrorJson {
  readonly error: FaultJson & { readonly diagnostics?: readonly Diagnostic[] };
}

const decodeError = ({ error }: ErrorJson): Error =>
  error.diagnostics ? new InvalidStack(error.diagnostics) : decodeFault(error);

export const createEndedEarlyFault = (): Fault =>
  new Fault('API_UNREACHABLE', 'the server closed the connection before it finished its response');

export class ApiClient {
  readonly #connection: ApiConnection;

  constructor(connection: ApiConnection) {
    this.#connection = connection;
  }

  /** Yields all messages but notes and errors. It throws the server's error. */
  async *stream(request: ApiRequest, signal: AbortSignal, note?: (line: string) => void): AsyncIterable<ApiMessage> {
    for await (const message of this.#connection.send(request, signal))
      if (message.event === 'error') throw decodeError(message.data as ErrorJson);
      else if (message.event === 'note') note?.((message.data as { message: string }).message);
      else yield message;
  }

  async call<Result>(request: ApiRequest, signal: AbortSignal, note?: (line: string) => void): Promise<Result> {
    for await (const { event, data } of this.stream(request, signal, note))
      if (event === 'result') return data as Result;
    throw createEndedEarlyFault();
  }
}
