// Manages one SFTP connection, which is opened on demand and closed when idle. Every request has a deadline, and a
// server with an unknown host key is rejected.

import type { Client, ConnectConfig, SFTPWrapper } from 'ssh2';
import type { SftpStoreLocation } from '../../../core/archive/store-config.ts';
import { asFault, Fault, getErrorMessage } from '../../../core/fault.ts';
import { computeSshFingerprint } from '../../../core/trust/ssh/ssh-key.ts';
import { hasWording } from '../../../core/wording.ts';
import { TransientError, withDeadline } from '../remote/retry.ts';
import type { HostKeys } from './sftp-host-key.ts';
import { SFTP_WORDINGS } from './sftp-wordings.ts';

/** A controller with a recovery kit polls every two minutes, and must not have to log in for each poll. */
const IDLE_CLOSE_MS = 150_000;
const KEEPALIVE_MS = 15_000;
/** On a slow link, a keepalive waits behind megabytes of data. The deadlines of the requests find a dead link. */
const MAX_UNANSWERED_KEEPALIVES = 120;

export interface SftpLogin {
  readonly privateKey?: string;
  readonly passphrase?: string;
  readonly password?: string;
}

export interface SftpConfig extends Pick<SftpStoreLocation, 'host' | 'port' | 'username' | 'path'> {
  /** The host keys and the login are loaded again for each connection. */
  readonly hostKeys: () => Promise<HostKeys>;
  readonly login: () => Promise<SftpLogin>;
}

/** An error response from the server, with its SFTP version 3 status code. */
export class SftpStatusError extends Error {
  override readonly name = 'SftpStatusError';
  readonly status: number;
  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export const SFTP_STATUS = { eof: 1, noSuchFile: 2, denied: 3, failure: 4, unsupported: 8 } as const;

interface Session {
  readonly client: Client;
  readonly sftp: SFTPWrapper;
  /** The reject functions of the requests in flight. */
  readonly waiting: Set<(error: Error) => void>;
  /** The functions that restart the deadlines of the requests in flight, in the order in which they were sent. */
  readonly deadlines: Set<() => void>;
  ended: Error | null;
}

/**
 * An open file or directory. It is bound to its connection, because another connection may reuse the raw handle for a
 * different file.
 */
export interface SftpHandle {
  readonly raw: Buffer;
  readonly session: object;
}

/**
 * The host key algorithms to offer when the type of the server's key is unknown, as with a configured fingerprint. The
 * list has every algorithm that avoids SHA-1.
 */
const HOST_KEY_ALGORITHMS: readonly string[] = [
  'ssh-ed25519',
  'ecdsa-sha2-nistp256',
  'ecdsa-sha2-nistp384',
  'ecdsa-sha2-nistp521',
  'rsa-sha2-512',
  'rsa-sha2-256',
];

type SftpRequest<T> = (sftp: SFTPWrapper, done: (error: Error | null | undefined, value?: T) => void) => void;

export class SftpConnection {
  readonly #config: SftpConfig;
  readonly #deadlineMs: number;
  #session: Promise<Session> | null = null;
  #idleTimer: NodeJS.Timeout | null = null;
  #activeCalls = 0;

  constructor(config: SftpConfig, deadlineMs: number) {
    this.#config = config;
    this.#deadlineMs = deadlineMs;
  }

  /** Throws TransientError for a network failure, SftpStatusError for an error response, and otherwise a Fault. */
  async request<T>(request: SftpRequest<T>, signal?: AbortSignal): Promise<T> {
    return await this.#trackActivity(async () =>
      this.#sendWithDeadline(await this.#getSession(signal), request, signal),
    );
  }

  async open(path: string, flags: 'r' | 'wx', mode: number, signal?: AbortSignal): Promise<SftpHandle> {
    return await this.#openHandle((sftp, done) => sftp.open(path, flags, { mode }, done as never), signal);
  }

  async openFolder(path: string): Promise<SftpHandle> {
    return await this.#openHandle((sftp, done) => sftp.opendir(path, done as never), undefined);
  }

  async #openHandle(request: SftpRequest<Buffer>, signal: AbortSignal | undefined): Promise<SftpHandle> {
    return await this.#trackActivity(async () => {
      const session = await this.#getSession(signal);
      return { raw: await this.#sendWithDeadline(session, request, signal), session };
    });
  }

  /** Throws TransientError if the handle's connection has closed. */
  async requestOnHandle<T>(
    handle: SftpHandle,
    request: (sftp: SFTPWrapper, raw: Buffer, done: (error: Error | null | undefined, value?: T) => void) => void,
    signal?: AbortSignal,
  ): Promise<T> {
    const session = handle.session as Session;
    return await this.#trackActivity(() =>
      this.#sendWithDeadline<T>(session, (sftp, done) => request(sftp, handle.raw, done), signal),
    );
  }

  async #sendWithDeadline<T>(session: Session, request: SftpRequest<T>, signal: AbortSignal | undefined): Promise<T> {
    return await withDeadline(this.#deadlineMs, signal, (requestSignal, restart) => {
      requestSignal.addEventListener('abort', () => {
        // A timeout closes the whole connection. A cancellation leaves it open for the other requests.
        if (requestSignal.reason instanceof TransientError) this.#endSession(session, requestSignal.reason);
      });
      session.deadlines.add(restart);
      return sendRequest(session, request).finally(() => restartLaterDeadlines(session, restart));
    });
  }

  async #trackActivity<T>(work: () => Promise<T>): Promise<T> {
    this.#activeCalls += 1;
    if (this.#idleTimer !== null) clearTimeout(this.#idleTimer);
    this.#idleTimer = null;
    try {
      return await work();
    } finally {
      this.#activeCalls -= 1;
      if (this.#activeCalls === 0 && this.#session !== null)
        this.#idleTimer = setTimeout(() => void this.close(), IDLE_CLOSE_MS).unref();
    }
  }

  async close(): Promise<void> {
    if (this.#idleTimer !== null) clearTimeout(this.#idleTimer);
    this.#idleTimer = null;
    const closing = this.#session;
    this.#session = null;
    // A connection that is still being opened is ended later, because a server that hangs would delay the caller.
    void closing?.then(
      (session) => this.#endSession(session, new TransientError('the connection was closed')),
      () => {},
    );
  }

  async #getSession(signal: AbortSignal | undefined): Promise<Session> {
    const previous = this.#session;
    const current = await previous?.catch(() => null);
    if (current?.ended === null) return current;
    if (this.#session === previous) this.#session = null;
    const opening = this.#session ?? this.#connect();
    this.#session = opening;
    opening.catch(() => {
      if (this.#session === opening) this.#session = null;
    });
    return await withDeadline(this.#deadlineMs, signal, () => opening);
  }

  #endSession(session: Session, reason: Error): void {
    session.ended ??= reason;
    session.client.end();
    session.client.destroy();
    for (const fail of session.waiting) fail(reason);
    session.waiting.clear();
  }

  async #connect(): Promise<Session> {
    const { host, port, username } = this.#config;
    const { default: ssh2 } = await import('ssh2');
    const keys = await this.#config.hostKeys();
    const login = await this.#config.login();
    const client = new ssh2.Client();
    const address = `${host}:${port}`;
    let unknownFingerprint: string | null = null;
    // A newer OpenSSH also writes key types to known_hosts for which the ssh2 library would refuse to connect at all.
    const usable = (keys.types ?? []).filter((type) => [...HOST_KEY_ALGORITHMS, 'ssh-dss'].includes(type));
    const types = usable.length > 0 ? usable : HOST_KEY_ALGORITHMS;
    const seconds = (2 * this.#deadlineMs) / 1000;
    return await new Promise<Session>((resolve, reject) => {
      let session: Session | null = null;
      // A server can accept the login and answer keepalives without ever starting SFTP. That would block all later
      // requests.
      const timer = setTimeout(
        () => fail(new TransientError(`the server did not start SFTP within ${seconds} s`)),
        2 * this.#deadlineMs,
      );
      const fail = (error: Error): void => {
        clearTimeout(timer);
        if (session !== null) this.#endSession(session, asTransient(error));
        else {
          client.destroy();
          reject(asConnectFault(error, address, unknownFingerprint));
        }
      };
      client.on('error', fail);
      client.on('close', () => fail(new Error('the connection was closed by the server')));
      // Some servers, such as FreeBSD's, ask for the password only by keyboard-interactive login. The password answers
      // only the first hidden prompt, because a later one asks for something else, such as a one-time code or a new
      // password.
      let password = login.password ?? '';
      client.on('keyboard-interactive', (_name, _instructions, _language, prompts, finish) => {
        finish(prompts.map(({ echo }) => (echo ? '' : password)));
        if (prompts.some(({ echo }) => !echo)) password = '';
      });
      client.on('ready', () => {
        // Requests are small and wait for their response, so Nagle's algorithm would only delay them.
        client.setNoDelay(true);
        client.sftp((error, sftp) => {
          if (error)
            return fail(
              new Fault('ARCHIVE_DENIED', `cannot start SFTP on ${address}: ${error.message}`, { cause: error }),
            );
          clearTimeout(timer);
          session = { client, sftp, waiting: new Set(), deadlines: new Set(), ended: null };
          sftp.on('error', fail);
          resolve(session);
        });
      });
      const config: ConnectConfig = {
        host,
        port,
        username,
        ...login,
        tryKeyboard: login.password !== undefined,
        readyTimeout: this.#deadlineMs,
        keepaliveInterval: KEEPALIVE_MS,
        keepaliveCountMax: MAX_UNANSWERED_KEEPALIVES,
        algorithms: { serverHostKey: types as never },
        hostVerifier: (key: Buffer) => {
          if (keys.isKnown(key)) return true;
          unknownFingerprint = computeSshFingerprint(key);
          return false;
        },
      };
      try {
        client.connect(config);
      } catch (error) {
        // ssh2 throws synchronously for invalid options, such as a private key in an unsupported format.
        fail(error as Error);
      }
    });
  }
}

/** On a slow link, a request waits behind the data of earlier ones. That time must not count against the server. */
function restartLaterDeadlines({ deadlines }: Session, answered: () => void): void {
  let isLater = false;
  for (const restart of deadlines) {
    if (isLater) restart();
    isLater ||= restart === answered;
  }
  deadlines.delete(answered);
}

function sendRequest<T>(session: Session, request: SftpRequest<T>): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    if (session.ended !== null) return reject(session.ended);
    const fail = (error: Error): void => {
      session.waiting.delete(fail);
      reject(error);
    };
    session.waiting.add(fail);
    try {
      request(session.sftp, (error, value) => {
        if (error) return fail(mapResponseError(error));
        session.waiting.delete(fail);
        resolve(value as T);
      });
    } catch (error) {
      // ssh2 throws synchronously for an extension that the server did not advertise.
      fail(new SftpStatusError(SFTP_STATUS.unsupported, getErrorMessage(error)));
    }
  });
}

function mapResponseError(error: Error): Error {
  const { code } = error as { code?: unknown };
  // The statuses 6 (no connection) and 7 (connection lost) are transient.
  if (typeof code === 'number' && code !== 6 && code !== 7)
    return new SftpStatusError(code, error.message.replace(/[^\x20-\x7e]+/g, ' ').slice(0, 200));
  return asTransient(error);
}

const asTransient = (error: Error): Error =>
  error instanceof Fault || error instanceof TransientError
    ? error
    : new TransientError(error.message, { cause: error });

function asConnectFault(error: Error, address: string, unknownFingerprint: string | null): Error {
  if (error instanceof Fault || error instanceof TransientError) return error;
  if (unknownFingerprint !== null)
    return new Fault(
      'ARCHIVE_DENIED',
      `host key verification failed for ${address}: the server presented the unknown key ${unknownFingerprint}; once you have verified it, put it into the store's \`knownHostsFile\` or \`hostKey\``,
      {
        data: { fingerprint: unknownFingerprint },
      },
    );
  const { level } = error as { level?: string };
  if (level === 'client-authentication')
    return new Fault('ARCHIVE_DENIED', `authentication failed: ${address} rejected the SSH key or password`, {
      cause: error,
    });
  if (hasWording(SFTP_WORDINGS.needsPassphrase, error.message))
    return new Fault('ARCHIVE_DENIED', 'the SSH key of the archive store has a passphrase; give it in `passphrase`');
  if (hasWording(SFTP_WORDINGS.unreadableKey, error.message))
    return new Fault(
      'ARCHIVE_DENIED',
      'cannot load the SSH key of the archive store: unsupported format or wrong passphrase',
    );
  if (hasWording(SFTP_WORDINGS.otherHostKeyType, error.message))
    return new Fault(
      'ARCHIVE_DENIED',
      `host key verification failed for ${address}: the server offers no key of the expected type`,
    );
  return level === undefined || level.startsWith('client') || level === 'protocol' || level === 'handshake'
    ? new TransientError(error.message, { cause: error })
    : asFault(error, 'ARCHIVE_FAILED');
}

export const PACKET_BYTES = 32 * 1024;
export const MAX_IN_FLIGHT_BYTES = 1024 * 1024;

export const hasSftpStatus = (error: unknown, status: number): boolean =>
  error instanceof SftpStatusError && error.status === status;
