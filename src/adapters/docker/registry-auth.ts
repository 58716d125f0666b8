// Reads registry credentials from the Docker CLI's configuration. They are read for each pull and never stored.
import type { Run } from '../process/run.ts';
import { type Environment, getDockerConfigDir, readDockerConfig } from './api/endpoint.ts';

interface Credentials {
  readonly username?: string;
  readonly password?: string;
  readonly identitytoken?: string;
  readonly serveraddress: string;
}

const HELPER_NAME = /^[a-zA-Z0-9._-]+$/;
const HELPER_DEADLINE_MS = 15_000;
const DEFAULT_REGISTRY = 'https://index.docker.io/v1/';

/** Returns the X-Registry-Auth header for an image, or null for an anonymous pull. */
export async function readRegistryAuth(
  image: string,
  environment: Environment,
  run: Run,
  signal: AbortSignal,
): Promise<string | null> {
  const config = readDockerConfig(getDockerConfigDir(environment));
  const registry = getImageRegistry(image);
  const credentials =
    (await readFromHelper(config, registry, environment, run, signal)) ?? readFromConfig(config, registry);
  if (credentials === null) return null;
  // Node omits base64url padding, but the engine silently ignores credentials without it.
  const encoded = Buffer.from(JSON.stringify(credentials)).toString('base64url');
  return encoded.padEnd(Math.ceil(encoded.length / 4) * 4, '=');
}

/** As in the Docker CLI, the first path component is a registry if it contains a dot or a colon, or is `localhost`. */
export function getImageRegistry(image: string): string {
  const slash = image.indexOf('/');
  const first = slash < 0 ? '' : image.slice(0, slash);
  const isRegistry = first.includes('.') || first.includes(':') || first === 'localhost';
  return isRegistry && first !== 'docker.io' && first !== 'index.docker.io' ? first : DEFAULT_REGISTRY;
}

async function readFromHelper(
  config: Readonly<Record<string, unknown>>,
  registry: string,
  environment: Environment,
  run: Run,
  signal: AbortSignal,
): Promise<Credentials | null> {
  const helpers = config['credHelpers'] as Record<string, unknown> | undefined;
  const helper = helpers?.[registry] ?? config['credsStore'];
  if (typeof helper !== 'string' || !HELPER_NAME.test(helper)) return null;
  try {
    const output = await run({
      program: `docker-credential-${helper}`,
      args: ['get'],
      cwd: '/',
      env: { PATH: environment['PATH'] ?? '', HOME: environment['HOME'] ?? '/' },
      input: registry,
      deadlineMs: HELPER_DEADLINE_MS,
      signal,
      maxOutputBytes: 256 * 1024,
    });
    if (output.exitCode !== 0) return null;
    const { Username, Secret } = JSON.parse(output.stdout) as { Username?: unknown; Secret?: unknown };
    if (typeof Username !== 'string' || typeof Secret !== 'string') return null;
    return Username === '<token>'
      ? { identitytoken: Secret, serveraddress: registry }
      : { username: Username, password: Secret, serveraddress: registry };
  } catch {
    // The image may be public, so a missing or broken credential helper must not prevent the pull.
    signal.throwIfAborted();
    return null;
  }
}

function readFromConfig(config: Readonly<Record<string, unknown>>, registry: string): Credentials | null {
  const auths = config['auths'] as Record<string, { auth?: unknown; identitytoken?: unknown }> | undefined;
  const entry = auths?.[registry] ?? auths?.[`https://${registry}`] ?? auths?.[`https://${registry}/v1/`];
  if (typeof entry?.identitytoken === 'string' && entry.identitytoken !== '') {
    return { identitytoken: entry.identitytoken, serveraddress: registry };
  }
  if (typeof entry?.auth !== 'string') return null;
  const text = Buffer.from(entry.auth, 'base64').toString('utf8');
  const colon = text.indexOf(':');
  return colon < 0
    ? null
    : { username: text.slice(0, colon), password: text.slice(colon + 1), serveraddress: registry };
}
