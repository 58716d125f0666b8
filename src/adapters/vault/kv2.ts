// Stores secrets in the KV v2 engine of OpenBao or HashiCorp Vault. Only a 404 from the engine itself means that a
// secret is missing. Treating other failures that way would regenerate secrets that merely could not be read.
import { Fault } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Scope, Vault } from '../../ports/vault.ts';
import { generateSecret } from './generate.ts';
import { checkKey, checkScope } from './names.ts';

export interface Kv2Input {
  readonly address: string;
  readonly mount: string;
  /** The path within the mount under which all secrets are stored. */
  readonly prefix: string;
  /** Called for each request, so that a renewed token takes effect at once. */
  token(): string;
  readonly clock: Clock;
  /** Receives the token and every plaintext value before they are used. */
  readonly redactor: { add(value: string): void };
  /** The time limit for one request, including its response body. */
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 10_000;
const MAX_RESPONSE_BYTES = 1024 * 1024;
const MAX_VALUE_BYTES = 64 * 1024;
const MAX_SECRETS = 10_000;
/** Secret versions are cached for this long, because every evaluation of a stack asks for them. */
const VERSION_CACHE_MS = 5_000;
const MAX_WRITE_ATTEMPTS = 3;
const CONCURRENCY = 8;

interface VersionMetadata {
  readonly created_time?: unknown;
  readonly deletion_time?: unknown;
  readonly destroyed?: unknown;
}

/** The response fields that this client reads. Any of them may be missing or have the wrong type. */
interface ResponseData {
  readonly data?: unknown;
  readonly metadata?: { readonly version?: unknown };
  readonly current_version?: unknown;
  readonly versions?: Readonly<Record<string, VersionMetadata>>;
  readonly updated_time?: unknown;
  readonly keys?: unknown;
  readonly type?: unknown;
  readonly options?: { readonly version?: unknown };
}

interface VaultResponse {
  readonly status: number;
  readonly body: { readonly data?: ResponseData } | null;
}

interface SecretVersion {
  readonly value: string | null;
  /** The latest version, even if it is deleted, or 0 if the secret never existed. */
  readonly version: number;
}

export function openKv2(input: Kv2Input): Vault {
  const base = parseAddress(input.address);
  const { clock, redactor } = input;
  const versionCache = new Map<string, { readonly mark: string | null; readonly untilMs: number }>();

  /** `description` names the requested resource in error messages. */
  const request = async (method: string, description: string, path: string, body?: unknown): Promise<VaultResponse> => {
    const query = method === 'LIST' ? '?list=true' : '';
    const encodedPath = path.split('/').map(encodeURIComponent).join('/');
    const token = input.token();
    redactor.add(token);
    const unreachable = (problem: string, cause?: unknown): Fault =>
      new Fault('VAULT_UNREACHABLE', `the vault at ${base.origin} ${problem}`, {
        data: { address: base.origin },
        cause,
      });
    let response: Response;
    let text: string;
    try {
      response = await fetch(`${base.href.replace(/\/$/, '')}/v1/${encodedPath}${query}`, {
        method: method === 'LIST' ? 'GET' : method,
        headers: {
          'X-Vault-Token': token,
          'X-Vault-Request': 'true',
          ...(body === undefined ? {} : { 'Content-Type': 'application/json' }),
        },
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
        // Following a redirect could send the token to another host.
        redirect: 'manual',
        signal: AbortSignal.timeout(input.timeoutMs ?? TIMEOUT_MS),
      });
      text = await readBody(response);
    } catch (error) {
      if (error instanceof ResponseTooLargeError)
        throw unreachable(`sent a response larger than ${MAX_RESPONSE_BYTES} bytes`);
      const name = error instanceof Error ? error.name : '';
      throw unreachable(name === 'TimeoutError' ? 'did not respond in time' : 'cannot be reached', error);
    }
    const { status } = response;
    let parsed: VaultResponse['body'] = null;
    try {
      parsed = text === '' ? {} : JSON.parse(text);
    } catch {
      parsed = null;
    }
    const detail = formatServerErrors(parsed);
    if (status === 403 || status === 401)
      throw new Fault('VAULT_DENIED', `the vault at ${base.origin} denied ${method} on ${description}${detail}`, {
        data: { address: base.origin, path },
      });
    if (status === 404) {
      // The KV engine responds with `errors: []` or the deleted version. A wrong mount or a proxy sends an error
      // message or no JSON.
      if (!isObject(parsed) || detail !== '') throw unreachable(`has no KV v2 store at ${input.mount} (404${detail})`);
      return { status, body: parsed };
    }
    if (status === 400 && method === 'POST') return { status, body: parsed };
    if (status < 200 || status > 299) throw unreachable(`responded with status ${status}${detail}`);
    if (!isObject(parsed)) throw unreachable('sent a response that is not a JSON object');
    return { status, body: parsed };
  };

  const requestKv = async (
    method: string,
    kind: 'data' | 'metadata',
    path: string,
    body?: unknown,
  ): Promise<VaultResponse> => {
    const response = await request(
      method,
      `${kind} of ${path}`,
      `${input.mount}/${kind}/${input.prefix}/${path}`,
      body,
    );
    if (response.status === 404) await checkVersioned();
    return response;
  };

  let isVersioned: boolean | null = null;
  /**
   * Rejects a KV v1 mount. It would report every secret as missing, and it has no check-and-set to stop two writers
   * from generating different values.
   */
  const checkVersioned = async (): Promise<void> => {
    if (isVersioned === true) return;
    let mount: ResponseData | undefined;
    try {
      mount = (await request('GET', 'the mount', `sys/internal/ui/mounts/${input.mount}`)).body?.data;
    } catch (error) {
      // Not every server has this endpoint, and not every token may read it.
      if (!(error instanceof Fault)) throw error;
    }
    isVersioned = mount?.type !== 'kv' || mount.options?.version === '2';
    if (!isVersioned)
      throw new Fault(
        'VAULT_UNREACHABLE',
        `the vault at ${base.origin} has KV version 1 at ${input.mount}, but version 2 is required; run \`vault kv enable-versioning ${input.mount}\``,
        { data: { address: base.origin } },
      );
  };

  const secretPath = (key: string, scope: Scope): string => {
    checkKey(key);
    checkScope(scope);
    return `${scope}/${key}`;
  };

  const read = async (path: string): Promise<SecretVersion> => {
    const { status, body } = await requestKv('GET', 'data', path);
    const version = Number(body?.data?.metadata?.version ?? 0) || 0;
    if (status === 404) return { value: null, version };
    const fields = body?.data?.data;
    if (!isObject(fields))
      throw new Fault('VAULT_UNREACHABLE', `the vault at ${base.origin} did not return a KV v2 secret for ${path}`);
    const value = fields['value'];
    if (typeof value !== 'string' || value === '')
      throw new Fault(
        'SECRET_REFUSED',
        `the vault secret ${path} must have a non-empty string in its \`value\` field`,
        {
          data: { path },
        },
      );
    redactor.add(value);
    return { value, version };
  };

  /** Returns false if `cas` is no longer the latest version. */
  const write = async (path: string, value: string, cas: number): Promise<boolean> => {
    versionCache.clear();
    const { status, body } = await requestKv('POST', 'data', path, { data: { value }, options: { cas } });
    if (status !== 400) return true;
    const detail = formatServerErrors(body);
    if (/check-and-set/.test(detail)) return false;
    throw new Fault('VAULT_UNREACHABLE', `the vault at ${base.origin} refused to write ${path} (400${detail})`);
  };

  const conflictFault = (path: string): Fault =>
    new Fault('VAULT_UNREACHABLE', `cannot write secret ${path}: another client keeps changing it`, { data: { path } });

  /** `newest` is 0 if the secret never existed. */
  const readLatestVersion = async (
    path: string,
  ): Promise<{ readonly newest: number; readonly version: VersionMetadata | undefined }> => {
    const { status, body } = await requestKv('GET', 'metadata', path);
    const newest = status === 404 ? 0 : body?.data?.current_version;
    if (typeof newest !== 'number')
      throw new Fault('VAULT_UNREACHABLE', `the vault at ${base.origin} did not return KV v2 metadata for ${path}`);
    return { newest, version: newest === 0 ? undefined : body?.data?.versions?.[String(newest)] };
  };

  const readVersionTag = async (path: string): Promise<string | null> => {
    const cached = versionCache.get(path);
    if (cached && cached.untilMs > clock.nowMs()) return cached.mark;
    const { newest, version } = await readLatestVersion(path);
    const exists = version && !version.deletion_time && version.destroyed !== true;
    const mark = exists ? `${path}@${newest}@${String(version.created_time ?? '')}` : null;
    versionCache.set(path, { mark, untilMs: clock.nowMs() + VERSION_CACHE_MS });
    return mark;
  };

  const collectPaths = async (folder: string, paths: string[]): Promise<void> => {
    const { status, body } = await requestKv('LIST', 'metadata', folder);
    if (status === 404) return;
    const names: unknown = body?.data?.keys;
    if (!Array.isArray(names))
      throw new Fault(
        'VAULT_UNREACHABLE',
        `the vault at ${base.origin} did not return a key list for ${input.prefix}/${folder}`,
      );
    for (const name of names) {
      if (paths.length >= MAX_SECRETS)
        throw new Fault(
          'VAULT_UNREACHABLE',
          `cannot list the vault: it has more than ${MAX_SECRETS} secrets under ${input.prefix}`,
        );
      if (typeof name !== 'string' || /^\.{0,2}\/?$/.test(name)) continue;
      if (name.endsWith('/')) await collectPaths(`${folder}${name}`, paths);
      else paths.push(`${folder}${name}`);
    }
  };

  return {
    async find(key, scopes) {
      for (const path of scopes.map((scope) => secretPath(key, scope))) {
        const { value } = await read(path);
        if (value !== null) return value;
      }
      return null;
    },

    async mark(key, scopes) {
      for (const path of scopes.map((scope) => secretPath(key, scope))) {
        const mark = await readVersionTag(path);
        if (mark !== null) return mark;
      }
      return null;
    },

    async mint(key, scope, policy) {
      const path = secretPath(key, scope);
      for (let attempt = 0; attempt < MAX_WRITE_ATTEMPTS; attempt++) {
        const current = await read(path);
        if (current.value !== null) return current.value;
        const value = generateSecret(policy);
        redactor.add(value);
        // Check-and-set makes the first writer win. The others read its value on their next attempt.
        if (await write(path, value, current.version)) return value;
      }
      throw conflictFault(path);
    },

    async put(key, scope, value) {
      const path = secretPath(key, scope);
      if (value === '') throw new Fault('USAGE', `the value of secret ${key} must not be empty`);
      if (Buffer.byteLength(value) > MAX_VALUE_BYTES)
        throw new Fault('USAGE', `the secret ${key} is larger than ${MAX_VALUE_BYTES} bytes`);
      redactor.add(value);
      // This overwrites any value, but still sends the current version because the mount may set `cas_required`.
      for (let attempt = 0; attempt < MAX_WRITE_ATTEMPTS; attempt++)
        if (await write(path, value, (await readLatestVersion(path)).newest)) return;
      throw conflictFault(path);
    },

    async remove(key, scope) {
      const path = secretPath(key, scope);
      versionCache.clear();
      if ((await requestKv('GET', 'metadata', path)).status === 404) return false;
      await requestKv('DELETE', 'metadata', path);
      versionCache.clear();
      return true;
    },

    async list() {
      const paths: string[] = [];
      await collectPaths('', paths);
      const secrets = paths.flatMap((path) => {
        const [, scope, key] = /^(fleet|(?:stack|group)\/[^/]+)\/(.+)$/.exec(path) ?? [];
        return scope === undefined || key === undefined ? [] : [{ path, scope: scope as Scope, key }];
      });
      const listed: { key: string; scope: Scope; updatedAtMs: number }[] = [];
      for (let offset = 0; offset < secrets.length; offset += CONCURRENCY)
        await Promise.all(
          secrets.slice(offset, offset + CONCURRENCY).map(async ({ path, scope, key }) => {
            if ((await readVersionTag(path)) === null) return;
            const { body } = await requestKv('GET', 'metadata', path);
            listed.push({ key, scope, updatedAtMs: Date.parse(String(body?.data?.updated_time)) || 0 });
          }),
        );
      return listed.sort((a, b) => compare(a.scope, b.scope) || compare(a.key, b.key));
    },

    /** Probes the fleet scope. Every lookup falls back to it, so the token needs no extra permission. */
    async check() {
      await requestKv('GET', 'metadata', 'fleet/windlass');
    },
  };
}

const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

function parseAddress(text: string): URL {
  let url: URL;
  try {
    url = new URL(text);
  } catch {
    throw new Fault('USAGE', 'vault.address is not a valid URL');
  }
  // Do not quote the URL, because it may contain a password.
  if (url.username !== '' || url.password !== '' || url.search !== '' || !/^https?:$/.test(url.protocol))
    throw new Fault('USAGE', 'vault.address must be an http or https URL without credentials or a query');
  return url;
}

class ResponseTooLargeError extends Error {}

async function readBody(response: Response): Promise<string> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of response.body ?? []) {
    size += chunk.length;
    if (size > MAX_RESPONSE_BYTES) throw new ResponseTooLargeError();
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString('utf8');
}

/** Formats the server's error messages as a suffix of limited length, or returns '' if there are none. */
function formatServerErrors(body: unknown): string {
  const errors = isObject(body) ? body['errors'] : undefined;
  if (!Array.isArray(errors) || errors.length === 0) return '';
  return `: ${errors.map(String).join('; ').replace(/\s+/g, ' ').slice(0, 200)}`;
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
