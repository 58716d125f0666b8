// What a sender needs for one attempt to deliver a notification, including the receiver's secret files.
import type { SecureContext } from 'node:tls';
import { oneLine } from '../../core/escape-text.ts';
import type { Notification } from '../../core/notify/notification.ts';
import { truncate } from '../../core/notify/plain-text.ts';
import type { ReceiverSettings } from '../../core/notify/receiver-settings.ts';
import type { SendResult } from '../../ports/receiver.ts';
import { readSmallFile } from '../files/small-file.ts';
import { loadTrust } from '../http/outbound.ts';
import type { Environment } from '../http/proxy.ts';
import { Redactor, redactor } from '../process/redact.ts';

export const TIMEOUT_MS = 15_000;
const MAX_SECRET_BYTES = 16 * 1024;
const MAX_QUOTE_LENGTH = 200;

export type Sender = (notification: Notification, attempt: Attempt) => Promise<SendResult>;

/** A problem with the settings or their files. Its message contains no secret. */
export class SettingsError extends Error {}

export class Attempt {
  readonly settings: ReceiverSettings;
  /** The source of the proxy and CA variables. */
  readonly env: Environment;
  readonly nowMs: number;
  readonly timeoutMs: number;
  /** Aborts at the time limit, or when the caller cancels. */
  readonly signal: AbortSignal;
  /**
   * Hides the parts of the receiver's URL in quoted responses. They may be ordinary words, which the process-wide
   * redactor must not hide everywhere.
   */
  readonly #redactor = new Redactor();

  constructor(fields: Pick<Attempt, 'settings' | 'env' | 'nowMs' | 'timeoutMs' | 'signal'>) {
    this.settings = fields.settings;
    this.env = fields.env;
    this.nowMs = fields.nowMs;
    this.timeoutMs = fields.timeoutMs;
    this.signal = fields.signal;
  }

  /** Returns null if the key is not set. The file is read for each attempt, so it can be rotated. */
  async readSecret(key: 'urlFile' | 'secretFile' | 'tokenFile' | 'passwordFile'): Promise<string | null> {
    const path = this.settings[key];
    if (path === undefined) return null;
    const createError = (reason: string): Error => new SettingsError(`the ${key} ${path} ${reason}`);
    const secret = (await readSmallFile(path, MAX_SECRET_BYTES, createError)).trim();
    if (secret === '') throw createError('is empty');
    if (key !== 'secretFile' && /\p{Cc}/u.test(secret)) throw createError('must contain a single line');
    redactor.add(secret);
    return secret;
  }

  async readAuthorization(): Promise<{ Authorization?: string }> {
    const token = await this.readSecret('tokenFile');
    if (token) return { Authorization: `Bearer ${token}` };
    const password = await this.readSecret('passwordFile');
    if (!password) return {};
    const credentials = Buffer.from(`${this.settings.username}:${password}`).toString('base64');
    // A proxy may repeat the header in its error.
    redactor.add(credentials);
    return { Authorization: `Basic ${credentials}` };
  }

  async readHttpUrl(): Promise<URL> {
    const url = URL.parse((await this.readSecret('urlFile')) ?? this.settings.url ?? '');
    if (!url || !/^https?:$/.test(url.protocol))
      throw new SettingsError(`${this.settings.urlFile ?? '`url`'} does not contain a valid http or https URL`);
    const { hostname, username, password, pathname, searchParams } = url;
    for (const part of [hostname, username, password, pathname, ...pathname.split('/'), ...searchParams.values()])
      this.#redactor.add(part);
    return url;
  }

  /**
   * Loads the CA certificates that verify the receiver. GIT_SSL_CAINFO is not used, because the private CA of a git
   * server would make every public service fail.
   */
  loadTrust(): Promise<{ secureContext: SecureContext }> {
    return loadTrust(this.settings.caFile ?? this.env['SSL_CERT_FILE'], (problem) => new SettingsError(problem));
  }

  /** Makes text from the receiver safe to log and store. An error page often repeats the requested path. */
  quote(text: string): string {
    return truncate(oneLine(this.#redactor.redact(redactor.redact(text))), MAX_QUOTE_LENGTH);
  }
}
