// Resolves the engine endpoint as the Docker CLI does: DOCKER_HOST, then the current context, then the default socket.

import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { Fault, type FaultData } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import type { EngineIdentity } from '../../../ports/node-connection.ts';
import { isDiskTimeout, readFromDisk } from '../../files/disk-calls.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

export interface EngineHost {
  /** The endpoint in DOCKER_HOST format: `unix:///…`, `tcp://…` or `ssh://…`. */
  readonly url: string;
  /** The directory with ca.pem, cert.pem and key.pem, or null without TLS. */
  readonly certificates: string | null;
  /** The name of the node, for messages. */
  readonly node?: string;
  /** Set if `url` is the local end of a tunnel: the address in the settings, and the endpoint as the node sees it. */
  readonly forwarded?: { readonly address: string; readonly remoteUrl: string };
  /**
   * Connects to the engine and checks its identity. Every client must call `gate.pass()` before it uses `url`, as the
   * API client and `withEngine` do.
   */
  readonly gate?: EngineGate;
}

export interface EngineGate {
  /**
   * Connects if necessary. Throws if the node is down, or if another engine answers than the one accepted for the node.
   */
  pass(): Promise<EngineIdentity>;
  /** Reports a lost socket, so that the next call identifies the engine again. */
  invalidate(): void;
  /** Calls `listener` when the engine has stopped answering pings. Returns a function that unsubscribes. */
  onLoss(listener: () => void): () => void;
}

export const getEngineAddress = (host: EngineHost): string => host.forwarded?.address ?? host.url;

export const describeEngine = ({ node = LOCAL_NODE }: EngineHost): string =>
  node === LOCAL_NODE ? 'the Docker engine' : `the Docker engine of node ${node}`;

export function createUnreachableFault(host: EngineHost, reason: string, data: FaultData = {}, cause?: unknown): Fault {
  const address = getEngineAddress(host);
  return new Fault('ENGINE_UNREACHABLE', `cannot reach ${describeEngine(host)} at ${address}: ${reason}`, {
    data: { host: address, ...(host.node === undefined ? {} : { node: host.node }), ...data },
    cause,
  });
}

export type EngineAddress =
  | { readonly kind: 'socket'; readonly path: string }
  | { readonly kind: 'tcp'; readonly hostname: string; readonly port: number };

const DEFAULT_HOST = 'unix:///var/run/docker.sock';
const PLAIN_PORT = 2375;
const TLS_PORT = 2376;
const CONTEXT_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.+-]*$/;
const MAX_CONFIG_BYTES = 1024 * 1024;

export function getDockerConfigDir(environment: Environment): string {
  return environment['DOCKER_CONFIG'] || join(environment['HOME'] || homedir(), '.docker');
}

/** Returns the Docker CLI's config.json, or an empty object if it is missing or unreadable. Throws DISK_TIMEOUT. */
export async function readDockerConfig(folder: string): Promise<Readonly<Record<string, unknown>>> {
  const path = join(folder, 'config.json');
  try {
    return parseJson(await readFromDisk(path, () => readFile(path))) ?? {};
  } catch (error) {
    if (isDiskTimeout(error)) throw error;
    return {};
  }
}

export interface EngineSettings {
  /** Overrides DOCKER_HOST and the current context. */
  readonly host?: string;
  /** Overrides DOCKER_HOST and the current context, unless `host` is set. */
  readonly context?: string;
  /** Enables TLS for `host` with the certificates in this directory. */
  readonly tlsDirectory?: string;
}

export function resolveEngineHost(environment: Environment, settings: EngineSettings = {}): EngineHost {
  const url = settings.host || (settings.context ? undefined : environment['DOCKER_HOST']);
  if (url) {
    const usesTls = url.startsWith('https://') || Boolean(environment['DOCKER_TLS_VERIFY']);
    const defaultCertificates = usesTls ? environment['DOCKER_CERT_PATH'] || getDockerConfigDir(environment) : null;
    return toEngineHost(url, settings.tlsDirectory ?? defaultCertificates);
  }
  const folder = getDockerConfigDir(environment);
  const configured = readJson(join(folder, 'config.json'))?.['currentContext'];
  const context =
    settings.context || environment['DOCKER_CONTEXT'] || (typeof configured === 'string' ? configured : '');
  if (context === '' || context === 'default') return { url: DEFAULT_HOST, certificates: null };
  return readContextHost(folder, context);
}

/**
 * Rewrites an `http://` or `https://` address to `tcp://`, because the Docker CLI and Compose reject both. The
 * certificate folder is made absolute, because those programs run in another working directory.
 */
function toEngineHost(url: string, directory: string | null): EngineHost {
  const certificates = directory === null ? null : resolve(directory);
  if (!/^https?:\/\//.test(url)) return { url, certificates };
  const { hostname, port } = parseTcpUrl(url);
  return { url: `tcp://${hostname}:${port}`, certificates };
}

function parseTcpUrl(url: string): { readonly hostname: string; readonly port: number } {
  // With an HTTP scheme the parser would drop an explicit port 80 or 443.
  const parsed = URL.parse(url.replace(/^https?:/, 'tcp:'));
  if (!parsed?.hostname)
    throw new Fault('ENGINE_UNREACHABLE', `invalid Docker engine address ${url}: expected tcp://HOST:PORT`, {
      data: { host: url },
    });
  return { hostname: parsed.hostname, port: Number(parsed.port) || (url.startsWith('https:') ? TLS_PORT : PLAIN_PORT) };
}

/** Builds the minimal environment that points the Docker CLI and its plugins at this engine. */
export const buildDockerEnvironment = (
  environment: Environment,
  host: EngineHost,
): Readonly<Record<string, string>> => ({
  PATH: environment['PATH'] ?? '/usr/local/bin:/usr/bin:/bin',
  HOME: environment['HOME'] ?? '/',
  DOCKER_HOST: host.url,
  DOCKER_CONFIG: getDockerConfigDir(environment),
  ...(host.certificates === null ? {} : { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: host.certificates }),
});

export function parseEngineAddress(url: string): EngineAddress {
  if (url.startsWith('unix://')) return { kind: 'socket', path: url.slice('unix://'.length) };
  if (/^(tcp|https?):\/\//.test(url)) {
    const { hostname, port } = parseTcpUrl(url);
    return { kind: 'tcp', hostname: hostname.replace(/^\[|\]$/g, ''), port };
  }
  throw new Fault(
    'ENGINE_UNREACHABLE',
    `unsupported Docker engine address ${url}: expected unix://, ssh://, tcp:// or https://`,
    {
      data: { host: url },
    },
  );
}

function readContextHost(folder: string, name: string): EngineHost {
  const throwUnreadable = (): never => {
    throw new Fault(
      'ENGINE_UNREACHABLE',
      `cannot read the Docker context "${name}" in ${folder}; \`docker context ls\` lists the contexts`,
      { data: { context: name } },
    );
  };
  if (!CONTEXT_NAME.test(name)) return throwUnreadable();
  const id = createHash('sha256').update(name).digest('hex');
  const meta = readJson(join(folder, 'contexts', 'meta', id, 'meta.json'));
  const endpoints = meta?.['Endpoints'] as { docker?: { Host?: unknown } } | undefined;
  const url = endpoints?.docker?.Host;
  if (typeof url !== 'string' || url === '') return throwUnreadable();
  const certificates = join(folder, 'contexts', 'tls', id, 'docker');
  const usesTls = url.startsWith('https:') || (url.startsWith('tcp:') && isReadable(join(certificates, 'ca.pem')));
  return toEngineHost(url, usesTls ? certificates : null);
}

function readJson(path: string): Record<string, unknown> | null {
  try {
    return parseJson(readFileSync(path));
  } catch {
    return null;
  }
}

function parseJson(bytes: Buffer): Record<string, unknown> | null {
  if (bytes.length > MAX_CONFIG_BYTES) return null;
  const value: unknown = JSON.parse(bytes.toString('utf8'));
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : null;
}

function isReadable(path: string): boolean {
  try {
    readFileSync(path);
    return true;
  } catch {
    return false;
  }
}
