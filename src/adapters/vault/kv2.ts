// Stores secrets in the KV v2 engine of OpenBao or HashiCorp Vault. Only a 404 from the engine itself means that a
// secret is missing. Treating other failures that way would regenerate secrets that merely could not be read.
import { Fault, ignoreFault } from '../../core/fault.ts';
import { isMap } from '../../core/json.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Scope, Vault } from '../../ports/vault.ts';
import { generateSecret } from './generate.ts';
import { formatServerErrors, openVaultClient, type VaultConnection, type VaultResponse } from './http-client.ts';
import { checkKey, checkScope, checkValue } from './names.ts';

export interface Kv2Input extends VaultConnection {
  readonly mount: string;
  /** The path within the mount under which all secrets are stored. */
  readonly prefix: string;
  readonly clock: Clock;
}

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

interface KvResponse extends VaultResponse {
  readonly body: { readonly data?: ResponseData } | null;
}

interface SecretVersion {
  readonly value: string | null;
  /** The latest version, even if it is deleted, or 0 if the secret never existed. */
  readonly version: number;
}

export function openKv2(input: Kv2Input): Vault {
  const client = openVaultClient(input);
  const { clock, redactor } = input;
  const versionCache = new Map<string, { readonly mark: string | null; readonly untilMs: number }>();

  const request = async (method: string, description: string, path: string, body?: unknown): Promise<KvResponse> => {
    const response = await client.send({
      method,
      description,
      path,
      body,
      accept: method === 'POST' ? [400, 404] : [404],
    });
    // For a missing secret, the KV engine's 404 has `errors: []` or describes the deleted version. A 404 from a wrong
    // mount, a wrong namespace or a proxy has an error message or no JSON.
    const detail = formatServerErrors(response.body);
    if (response.status === 404 && (response.body === null || detail !== '')) {
      const namespace = input.namespace === undefined ? '' : ` in namespace ${input.namespace}`;
      throw client.createUnreachableFault(`has no KV v2 store at ${input.mount}${namespace} (404${detail})`);
    }
    return response;
  };

  const requestKv = async (
    method: string,
    kind: 'data' | 'metadata',
    path: string,
    body?: unknown,
  ): Promise<KvResponse> => {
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
    // Not every server has this endpoint, and not every token may read it.
    const response = await request('GET', 'the mount', `sys/internal/ui/mounts/${input.mount}`).catch(ignoreFault);
    const mount = response?.body?.data;
    isVersioned = mount?.type !== 'kv' || mount.options?.version === '2';
    if (!isVersioned)
      throw new Fault(
        'VAULT_UNREACHABLE',
        `the vault at ${client.origin} has KV version 1 at ${input.mount}, but version 2 is required; run \`vault kv enable-versioning ${input.mount}\``,
        { data: { address: client.origin } },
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
    if (!isMap(fields))
      throw new Fault('VAULT_UNREACHABLE', `the vault at ${client.origin} did not return a KV v2 secret for ${path}`);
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

  /** Writes a secret with check-and-set. Returns false if `cas` is no longer the number of its latest version. */
  const write = async (path: string, value: string, cas: number): Promise<boolean> => {
    versionCache.clear();
    const { status, body } = await requestKv('POST', 'data', path, { data: { value }, options: { cas } });
    if (status !== 400) return true;
    const detail = formatServerErrors(body);
    if (/check-and-set/.test(detail)) return false;
    throw new Fault('VAULT_UNREACHABLE', `the vault at ${client.origin} refused to write ${path} (400${detail})`);
  };

  const conflictFault = (path: string): Fault =>
    new Fault('VAULT_UNREACHABLE', `cannot write secret ${path}: another client keeps changing it`, { data: { path } });

  /** `newest` is 0 if the secret never existed. `version` is undefined unless that version is readable. */
  const readLatestVersion = async (
    path: string,
  ): Promise<{ readonly newest: number; readonly version: VersionMetadata | undefined }> => {
    const { status, body, serverTimeMs } = await requestKv('GET', 'metadata', path);
    const newest = status === 404 ? 0 : body?.data?.current_version;
    if (typeof newest !== 'number')
      throw new Fault('VAULT_UNREACHABLE', `the vault at ${client.origin} did not return KV v2 metadata for ${path}`);
    const version = body?.data?.versions?.[String(newest)];
    // The server's clock decides whether the version has been deleted. Its Date header is rounded down, so a second is
    // added, or a deletion within the same second would be missed.
    const nowMs = serverTimeMs === null ? clock.nowMs() : serverTimeMs + 1_000;
    return { newest, version: version && isReadable(version, nowMs) ? version : undefined };
  };

  const readVersionTag = async (path: string): Promise<string | null> => {
    const cached = versionCache.get(path);
    if (cached && cached.untilMs > clock.nowMs()) return cached.mark;
    const { newest, version } = await readLatestVersion(path);
    const mark = version ? `${path}@${newest}@${String(version.created_time ?? '')}` : null;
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
        `the vault at ${client.origin} did not return a key list for ${input.prefix}/${folder}`,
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
      checkValue(key, value);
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

    // The caller supplies the token, and so also renews it.
    async keepAlive() {},

    /** Probes the fleet scope. Every lookup falls back to it, so the token needs no extra permission. */
    async check() {
      await requestKv('GET', 'metadata', 'fleet/windlass');
    },
  };
}

/** With `delete_version_after`, every version has a deletion time from the start and is readable until then. */
const isReadable = ({ deletion_time: deletionTime, destroyed }: VersionMetadata, nowMs: number): boolean =>
  destroyed !== true && (!deletionTime || Date.parse(String(deletionTime)) > nowMs);

const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);
