// Reads registry credentials from the Docker CLI's configuration. They are read for each pull and never stored.
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { quoteWord } from '../../core/request/commands.ts';
import type { Run } from '../process/run.ts';
import { type Environment, getDockerConfigDir, readDockerConfig } from './api/endpoint.ts';
import { runCredentialHelper } from './credential-helper.ts';

export interface Credentials {
  readonly username?: string;
  readonly password?: string;
  readonly identitytoken?: string;
  readonly serveraddress: string;
}

export interface RegistryAccess {
  readonly environment: Environment;
  readonly run: Run;
  readonly signal: AbortSignal;
  /** Receives the failure of a credential helper. */
  readonly note?: ((line: string) => void) | undefined;
}

export const DEFAULT_REGISTRY = 'https://index.docker.io/v1/';
/** How engines and registries word a missing or insufficient login. */
const LOGIN_REFUSED = /unauthorized|authentication required|no basic auth|(?<!permission )\bdenied\b|403 Forbidden/i;

/**
 * Calls `request` with the X-Registry-Auth header for an image. The image may be public, so a broken credential helper
 * does not prevent the request, but its failure is added to the request's error.
 */
export async function withRegistryAuth<T>(
  image: string,
  { environment, run, signal, note }: RegistryAccess,
  request: (auth: string | null) => Promise<T>,
): Promise<T> {
  const failures: string[] = [];
  const auth = await readRegistryAuth(image, environment, run, signal, (message) => failures.push(message));
  const [credentialHelper] = failures;
  if (credentialHelper !== undefined) note?.(credentialHelper);
  try {
    return await request(auth);
  } catch (error) {
    if (!(error instanceof Fault) || signal.aborted || error.code === 'ENGINE_UNREACHABLE') throw error;
    // Registries report a private image as missing to a client without credentials.
    if (credentialHelper !== undefined)
      throw new Fault('IMAGE_PULL_FAILED', `${error.message}; ${credentialHelper}`, {
        data: { ...error.data, credentialHelper },
        cause: error,
      });
    if (!LOGIN_REFUSED.test(error.message.replaceAll(image, ''))) throw error;
    const login = describeLogin(image, getDockerConfigDir(environment), auth !== null);
    throw new Fault(error.code, `${error.message}; ${login}`, { data: error.data, cause: error });
  }
}

/** People usually log in as themselves, while the service runs as root and reads root's configuration. */
function describeLogin(image: string, folder: string, hasLogin: boolean): string {
  const registry = getImageRegistry(image).replace(DEFAULT_REGISTRY, 'docker.io');
  const option = folder === '/root/.docker' ? '' : ` --config ${quoteWord(folder)}`;
  const command = `docker${option} login ${registry}`;
  const uid = process.getuid?.();
  const [user, cure] = uid === 0 ? ['root', `\`sudo ${command}\``] : [`user ${uid}`, `\`${command}\` as that user`];
  const finding = `${hasLogin ? 'used the' : 'found no'} login for ${registry} in ${join(folder, 'config.json')}`;
  return `Windlass runs as ${user} and ${finding}; if the image's name is right, run ${cure} on the controller's host`;
}

/** Returns the X-Registry-Auth header for an image, or null for an anonymous pull. */
export async function readRegistryAuth(
  image: string,
  environment: Environment,
  run: Run,
  signal: AbortSignal,
  onHelperFailure?: (message: string) => void,
): Promise<string | null> {
  const config = await readDockerConfig(getDockerConfigDir(environment));
  const registry = getImageRegistry(image);
  const credentials =
    (await readFromHelper(config, registry, { environment, run, signal, note: onHelperFailure })) ??
    readFromConfig(config, registry);
  if (credentials === null) return null;
  // Node omits base64url padding, but the engine silently ignores credentials without it.
  const encoded = Buffer.from(JSON.stringify(credentials)).toString('base64url');
  return encoded.padEnd(Math.ceil(encoded.length / 4) * 4, '=');
}

export const decodeRegistryAuth = (auth: string): Credentials => JSON.parse(Buffer.from(auth, 'base64url').toString());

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
  { note, ...access }: RegistryAccess,
): Promise<Credentials | null> {
  const helpers = config['credHelpers'] as Record<string, unknown> | undefined;
  const helper = helpers?.[registry] ?? config['credsStore'];
  if (typeof helper !== 'string' || helper === '') return null;
  const result = await runCredentialHelper({ ...access, helper, action: 'get', input: registry });
  if (result.kind === 'failed') note?.(result.message);
  if (result.kind !== 'found') return null;
  const [username, secret] = [String(result.output['Username'] ?? ''), String(result.output['Secret'])];
  if (secret === '') return null;
  return username === '<token>'
    ? { identitytoken: secret, serveraddress: registry }
    : { username, password: secret, serveraddress: registry };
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
