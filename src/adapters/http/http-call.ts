// Sends a hook's HTTP request, without cookies or retries, and truncates the response body.
import { Fault } from '../../core/fault.ts';
import type { HttpCall } from '../../core/hook/job.ts';
import type { HttpResponse } from '../../ports/hooks.ts';

const MAX_BODY_BYTES = 64 * 1024;

/** Returns the response for any status code. Throws HOOK_FAILED if there is no response. */
export async function sendHttpRequest(call: HttpCall, signal: AbortSignal): Promise<HttpResponse> {
  try {
    const response = await fetch(call.url, {
      method: call.method,
      headers: call.headers,
      ...(call.body === null ? {} : { body: call.body }),
      signal,
    });
    const chunks: Uint8Array[] = [];
    let size = 0;
    for await (const chunk of response.body ?? []) {
      chunks.push(chunk);
      size += chunk.length;
      if (size >= MAX_BODY_BYTES) break;
    }
    return { status: response.status, body: Buffer.concat(chunks).subarray(0, MAX_BODY_BYTES).toString('utf8') };
  } catch (error) {
    signal.throwIfAborted();
    const reason = error instanceof Error && error.cause instanceof Error ? error.cause.message : String(error);
    throw new Fault('HOOK_FAILED', `${call.method} ${call.url}: ${reason}`, { cause: error });
  }
}
