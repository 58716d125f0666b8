// Reads registry credentials from the Docker CLI's configuration. They are read for each pull and never stored.

import { join } from 'node:path';
import { DOCKER_WORDINGS } from '../../core/docker-wordings.ts';
import { Fault } from '../../core/fault.ts';
import { quoteWord } from '../../core/request/commands.ts';
import { hasWording, type Wording } from '../../core/wording.ts';
import type { Run } from '../process/run.ts';
import { type Environment, getDockerConfigDir, readDockerConfig } from './api/endpoint.ts';
import { runCredentialHelper } from './credential-helper.ts';
import { REGISTRY_WORDINGS } from './registry-wordings.ts';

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
    const fault =
      credentialHelper === undefined
        ? error
        : new Fault('IMAGE_PULL_FAILED', `${error.message}; ${credentialHelper}`, {
            data: { ...error.data, credentialHelper },
            cause: error,
          });
    throw addLogin(fault, image, environment, auth !== null);
  }
}

/**
 * Adds to a registry's refusal whose login was used. People usually log in as themselves, while the service runs as root
 * and reads root's configuration. Only a refusal that is known to depend on the login also gets the command to log in.
 * Returns the same fault if no registry has refused anything.
 */
export function addLogin(fault: Fault, image: string, environment: Environment, hasLogin: boolean): Fault {
  const says = (wordings: readonly Wording[]): boolean => hasWording(wordings, fault.message.replaceAll(image, ''));
  const isLocal = fault.code.startsWith('ENGINE_') || 'platform' in fault.data || says(DOCKER_WORDINGS.diskFull);
  const isRefused = says(REGISTRY_WORDINGS.loginRefused) || says(REGISTRY_WORDINGS.denied);
  const isLimited = says(REGISTRY_WORDINGS.rateLimited);
  if (isLocal || (says(REGISTRY_WORDINGS.unreachable) && !isRefused && !isLimited)) return fault;
  const folder = getDockerConfigDir(environment);
  const registry = getImageRegistry(image).replace(DEFAULT_REGISTRY, 'docker.io');
  const option = folder === '/root/.docker' ? '' : ` --config ${quoteWord(folder)}`;
  const command = `docker${option} login ${registry}`;
  const uid = process.getuid?.();
  const [user, login] = uid === 0 ? ['root', `\`sudo ${command}\``] : [`user ${uid}`, `\`${command}\` as that user`];
  const finding = `${hasLogin ? 'used the' : 'found no'} login for ${registry} in ${join(folder, 'config.json')}`;
  const parts = [fault.message, `Windlass runs as ${user} and ${finding}`];
  if (isLimited && !hasLogin)
    parts.push(`if a login raises the registry's limit, run ${login} on the controller's host`);
  if (isRefused && !isLimited && !('credentialHelper' in fault.data))
    parts.push(`if the image's name is right, run ${login} on the controller's host`);
  return new Fault(fault.code, parts.join('; '), { data: fault.data, cause: fault });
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
