// The HTTP requests and DNS lookups that hooks make.
import type { HttpCall } from '../core/hook/job.ts';
import type { HttpResponse } from './hooks.ts';

export interface Net {
  /** Sends one request, without checking where a redirect leads. Throws HOOK_FAILED if there is no response. */
  http(call: HttpCall, signal: AbortSignal): Promise<HttpResponse>;
  /**
   * Returns the records as text (`host:port` for SRV), or none if they do not exist. Throws if no DNS server responds.
   */
  lookup(name: string, kind: 'a' | 'aaaa' | 'srv'): Promise<readonly string[]>;
}
