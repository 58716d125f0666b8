// One HTTP request over a Unix socket.
import { once } from 'node:events';
import { type IncomingMessage, type RequestOptions, request } from 'node:http';
import { buffer } from 'node:stream/consumers';

export interface Response {
  readonly status: number;
  readonly body: Buffer;
}

export async function send(options: RequestOptions, body?: object): Promise<Response> {
  const headers = { ...options.headers, ...(body && { 'content-type': 'application/json' }) };
  const sent = request({ ...options, headers, agent: false, signal: AbortSignal.timeout(180_000) });
  const [response] = (await once(sent.end(body && JSON.stringify(body)), 'response')) as [IncomingMessage];
  return { status: response.statusCode!, body: await buffer(response) };
}
