// Fetches over HTTP(S) with isomorphic-git on hosts that have no git client.

import fs from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import type { Readable } from 'node:stream';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { redactor } from '../../process/redact.ts';
import { buildAuthorizationHeader, type Credentials } from '../git-command.ts';
import type { RemoteRefs } from '../tracked-ref.ts';

/** The limit is low because the pack is decompressed in memory, where it can grow a thousandfold. */
const MAX_BYTES = 64 * 1024 * 1024;
const MAX_REDIRECTS = 3;

export interface InProcessFetchInput {
  readonly source: string;
  readonly mirrorDir: string;
  readonly url: string;
  readonly ref: string;
  /** The result of the previous fetch, used to detect that nothing changed and to download only new objects. */
  readonly known: { readonly ref: string; readonly oid: string | null };
  readonly credentials: Credentials;
  readonly maxBytes: number;
  readonly signal: AbortSignal;
}

/** Downloads the ref's objects into the mirror and returns its ID. The caller updates the mirror's refs. */
export async function fetchInProcess(input: InProcessFetchInput): Promise<string> {
  const { source, url, ref } = input;
  const client = new BoundedClient(input);
  try {
    const git = await import('isomorphic-git');
    const refs = await git.listServerRefs({
      http: client,
      url,
      prefix: ref,
      headers: { ...client.headers },
      protocolVersion: 2,
    });
    const found = refs.find((candidate) => candidate.ref === ref);
    if (found === undefined) {
      throw new Fault('GIT_REF_MISSING', `${source}: the source has no ref ${ref}`, { data: { source, ref } });
    }
    if (found.oid === input.known.oid) return found.oid;
    const { fetchHead } = await git.fetch({
      fs,
      http: client,
      gitdir: input.mirrorDir,
      url,
      remote: 'windlass',
      ref: input.known.ref,
      remoteRef: ref,
      singleBranch: true,
      tags: false,
      // Pass a copy, because isomorphic-git modifies the headers object.
      headers: { ...client.headers },
    });
    if (fetchHead === null) throw new Fault('GIT_REF_MISSING', `${source}: the source is empty`, { data: { source } });
    return fetchHead;
  } catch (error) {
    throw toFault(source, client.limitFault ?? error, input.signal);
  }
}

export async function listRefsInProcess(input: InProcessFetchInput): Promise<RemoteRefs> {
  const client = new BoundedClient(input);
  try {
    const git = await import('isomorphic-git');
    const refs = await git.listServerRefs({
      http: client,
      url: input.url,
      headers: { ...client.headers },
      symrefs: true,
    });
    return { names: refs.map(({ ref }) => ref), defaultBranch: refs.find(({ ref }) => ref === 'HEAD')?.target ?? null };
  } catch (error) {
    throw toFault(input.source, client.limitFault ?? error, input.signal);
  }
}

function toFault(source: string, error: unknown, signal: AbortSignal): Fault {
  if (error instanceof Fault) return error;
  if (signal.aborted) {
    if (signal.reason instanceof Fault) return signal.reason;
    return new Fault('CANCELLED', `${source}: the fetch was cancelled`, { cause: signal.reason });
  }
  const message = redactor.redact(getErrorMessage(error));
  const code = error instanceof Error && 'code' in error ? error.code : '';
  if (code === 'HttpError' && /\b40[13]\b/.test(message)) {
    return new Fault('GIT_AUTH', `${source}: authentication failed (${message})`, {
      data: { source, refused: 'login' },
    });
  }
  return new Fault('GIT_UNREACHABLE', `${source}: cannot fetch the source (${message})`, { data: { source } });
}

interface ClientRequest {
  readonly url: string;
  readonly method?: string | undefined;
  readonly headers?: Record<string, string> | undefined;
  readonly body?: AsyncIterable<Uint8Array> | Iterable<Uint8Array> | undefined;
}

/** An HTTP client for isomorphic-git that limits the download, supports aborting and rejects unsafe redirects. */
class BoundedClient {
  readonly headers: Record<string, string>;
  /** Set when the size limit is exceeded, because isomorphic-git may report a different error. */
  limitFault: Fault | null = null;
  readonly #input: InProcessFetchInput;
  readonly #maxBytes: number;
  #sizeBytes = 0;

  constructor(input: InProcessFetchInput) {
    this.#input = input;
    this.#maxBytes = Math.min(input.maxBytes, MAX_BYTES);
    const header = buildAuthorizationHeader(input.credentials);
    this.headers = header === null ? {} : { Authorization: header };
  }

  request = async (request: ClientRequest) => {
    const parts = await Array.fromAsync(request.body ?? []);
    let url = request.url;
    for (let hops = 0; ; hops += 1) {
      const response = await this.#send(url, request, Buffer.concat(parts));
      const location = response.headers.location;
      const status = response.statusCode ?? 0;
      if (status < 300 || status >= 400 || location === undefined) return this.#toResponse(url, request, response);
      response.destroy();
      url = this.#resolveRedirect(url, location, hops);
    }
  };

  #resolveRedirect(from: string, location: string, hops: number): string {
    const to = URL.parse(location, from);
    const isSafe =
      to !== null && to.username === '' && (to.protocol === 'https:' || to.origin === new URL(from).origin);
    const keepsSecret = Object.keys(this.headers).length === 0 || to?.origin === new URL(from).origin;
    if (!isSafe || !keepsSecret || hops >= MAX_REDIRECTS) {
      throw new Fault(
        'GIT_REFUSED',
        `${this.#input.source}: the source redirects to another address; update the source URL`,
      );
    }
    return to.href;
  }

  #send(url: string, request: ClientRequest, body: Buffer): Promise<http.IncomingMessage> {
    return new Promise((resolve, reject) => {
      const { request: start } = url.startsWith('https:') ? https : http;
      const outgoing = start(
        url,
        { method: request.method ?? 'GET', headers: request.headers ?? {}, signal: this.#input.signal },
        resolve,
      );
      outgoing.on('error', reject);
      outgoing.end(body);
    });
  }

  #toResponse(url: string, request: ClientRequest, response: http.IncomingMessage) {
    const headers: Record<string, string> = {};
    for (const [name, value] of Object.entries(response.headers))
      if (value !== undefined) headers[name] = String(value);
    return {
      url,
      method: request.method ?? 'GET',
      statusCode: response.statusCode ?? 0,
      statusMessage: response.statusMessage ?? '',
      headers,
      body: this.#limitBody(response),
    };
  }

  async *#limitBody(body: Readable): AsyncGenerator<Uint8Array, void> {
    for await (const chunk of body) {
      const bytes: Uint8Array = chunk;
      this.#sizeBytes += bytes.length;
      if (this.#sizeBytes > this.#maxBytes) {
        this.limitFault = new Fault(
          'GIT_TOO_LARGE',
          `${this.#input.source}: the fetch exceeds the limit of ${this.#maxBytes} bytes`,
          { data: { source: this.#input.source, maxBytes: this.#maxBytes } },
        );
        throw this.limitFault;
      }
      yield bytes;
    }
  }
}
