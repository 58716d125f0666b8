// Resolves references such as `op://…` with the command that windlass.yaml gives for their scheme. The values are
// cached in encrypted form, so that stacks can still be healed during a secret store's outage or rate limit.
import { isUtf8 } from 'node:buffer';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { parseJsonMap } from '../../core/json.ts';
import type { SecretStore } from '../../core/spec/kinds/controller.ts';
import { decodeStoreRef } from '../../core/spec/ref.ts';
import { backoffMs } from '../../core/status/backoff.ts';
import type { SecretStores } from '../../ports/secret-providers.ts';
import type { Envelope } from '../../ports/vault.ts';
import { run } from '../process/run.ts';

const TIMEOUT_MS = 30_000;
const MAX_VALUE_BYTES = 64 * 1024;
const MAX_PATH_LENGTH = 1_000;
/**
 * The delays between attempts to resolve a failing reference. With them, one that keeps failing costs about 50 calls a
 * day, and 1Password allows a personal account 1,000.
 */
const RETRY_DELAYS = { firstMs: 5_000, capMs: 30 * 60_000 };

export interface SecretStoresInput {
  /** The configured secret stores, by the scheme of their references, such as `op`. */
  readonly stores: Readonly<Record<string, SecretStore>>;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly envelope: Envelope;
  /** The encrypted values, by reference. */
  readonly cache: { get(key: string): string | null; put(key: string, sealed: string): void };
  readonly redactor: { add(value: string): void };
  readonly nowMs?: () => number;
}

export function createSecretStores(input: SecretStoresInput): SecretStores {
  const { envelope, cache, redactor, nowMs = Date.now } = input;
  const failures = new Map<string, { readonly error: unknown; readonly count: number; readonly retryAtMs: number }>();
  const opened = new Map<string, { readonly sealed: string; readonly value: string }>();

  const readCached = async (key: string): Promise<string | null> => {
    const sealed = cache.get(key);
    if (sealed === null) return null;
    const known = opened.get(key);
    // A value that was encrypted with a former key is read from its store again.
    const value = known?.sealed === sealed ? known.value : await envelope.open(sealed).catch(() => null);
    if (value === null) return null;
    opened.set(key, { sealed, value });
    redactor.add(value);
    return value;
  };

  const fetchValue = async (key: string): Promise<string> => {
    const failure = failures.get(key);
    if (failure && nowMs() < failure.retryAtMs) throw failure.error;
    const value = await runStoreCommand(input, decodeStoreRef(key)).catch((error: unknown) => {
      const count = (failure?.count ?? 0) + 1;
      failures.set(key, { error, count, retryAtMs: nowMs() + backoffMs(count, 0.5, RETRY_DELAYS) });
      throw error;
    });
    failures.delete(key);
    redactor.add(value);
    if (value !== (await readCached(key))) cache.put(key, await envelope.seal([await envelope.recipient()], value));
    return value;
  };

  return {
    async read(key) {
      findStore(input, decodeStoreRef(key));
      return (await readCached(key)) ?? fetchValue(key);
    },
    async refresh(key, { isRetry = false } = {}) {
      if (!isRetry) failures.delete(key);
      const before = await readCached(key);
      return (await fetchValue(key)) !== before;
    },
  };
}

function findStore({ stores }: SecretStoresInput, reference: string): { store: SecretStore; path: string } {
  const [, scheme = '', path = ''] = /^([^:]*):\/\/(.*)$/s.exec(reference) ?? [];
  const store = Object.hasOwn(stores, scheme) ? stores[scheme] : undefined;
  const refuse = (problem: string): Fault =>
    new Fault('SECRET_REFUSED', `cannot resolve ${JSON.stringify(reference.slice(0, 200))}: ${problem}`);
  if (!store) throw refuse('`secrets.stores` in windlass.yaml has no command for its scheme');
  if (path === '' || path.length > MAX_PATH_LENGTH)
    throw refuse(`expected 1 to ${MAX_PATH_LENGTH} characters after ://`);
  // The path comes from git, which must not pass an option to the command or leave the folder that it names.
  if (/^[-/]|\p{Cc}/u.test(path) || path.split('/').includes('..'))
    throw refuse('its path starts with - or /, or contains .. or a control character');
  return { store, path };
}

async function runStoreCommand(input: SecretStoresInput, reference: string): Promise<string> {
  const { store, path } = findStore(input, reference);
  const [program = '', ...args] = store.command;
  const fail = (problem: string): Fault => new Fault('SECRET_STORE_FAILED', `cannot read ${reference}: ${problem}`);
  const variables = Object.entries(input.env).filter(([name]) => !name.startsWith('WINDLASS_'));
  const { exitCode, stdout, stderr } = await run({
    program,
    args: args.map((arg) => arg.replace(/\{(ref|path)\}/g, (_, name) => (name === 'ref' ? reference : path))),
    cwd: '/',
    env: Object.fromEntries(variables) as Record<string, string>,
    deadlineMs: TIMEOUT_MS,
    maxOutputBytes: MAX_VALUE_BYTES,
    encoding: 'buffer',
  }).catch((error: unknown) => {
    throw fail(getErrorMessage(error));
  });
  if (exitCode !== 0) throw fail(`${program} exited with ${exitCode}: ${stderr.trim().slice(-500)}`);
  if (!isUtf8(stdout) || stdout.includes(0)) throw fail(`${program} did not print UTF-8 text`);
  const text = Buffer.from(stdout)
    .toString()
    .replace(/\r?\n$/, '');
  const value = store.field === undefined ? text : parseJsonMap(text)?.[store.field];
  if (typeof value !== 'string')
    throw fail(`${program} did not print a JSON object with the text field ${store.field}`);
  if (value === '') throw fail(`${program} printed an empty value`);
  return value;
}
