// Reads an image's digest from its registry: with HEAD where this process reaches the same registry as the engine, and
// otherwise through the engine.

import { Fault } from '../../core/fault.ts';
import { getRepository } from '../../core/images/pins.ts';
import { type RegistryImage, toSwarmPlatforms } from '../../core/swarm/platforms.ts';
import { hasWording } from '../../core/wording.ts';
import { type ApiClient, toAbortFault } from './api/client.ts';
import type { Environment } from './api/endpoint.ts';
import { splitImage } from './image-pull.ts';
import { DEFAULT_REGISTRY, decodeRegistryAuth, getImageRegistry } from './registry-auth.ts';
import { REGISTRY_WORDINGS } from './registry-wordings.ts';

const REGISTRY_DEADLINE_MS = 60_000;
/**
 * How long an unreachable registry is asked only through the engine. Otherwise each image of a registry that only the
 * engine can reach would wait for a timeout.
 */
const UNREACHABLE_MS = 5 * 60_000;
const DIGEST = /^sha(256|384|512):[0-9a-f]{64,128}$/;
const LOOPBACK = /^(?:(?:.+\.)?localhost\.?|127(?:\.\d+){3}|0\.0\.0\.0|\[::1?\])$/;

/** The engine contacts the registry, so its certificates, proxy and insecure registries apply as they do to a pull. */
export async function inspectRegistryImage(
  client: ApiClient,
  image: string,
  auth: string | null,
  signal: AbortSignal,
): Promise<RegistryImage> {
  // Any other denial of a request with credentials may mean that they have expired, which must fail the check.
  const unknown = [...REGISTRY_WORDINGS.unknownManifest, ...(auth === null ? REGISTRY_WORDINGS.denied : [])];
  const createFault = (reason: string): Fault =>
    new Fault('IMAGE_PULL_FAILED', `cannot check ${image} in its registry: ${reason}`, {
      data: { image, isUnknown: hasWording(unknown, reason) },
    });
  const response = await client
    .json<{
      readonly Descriptor?: { readonly digest?: string };
      readonly Platforms?: Parameters<typeof toSwarmPlatforms>[0] | null;
    }>({
      method: 'GET',
      path: `/distribution/${image.split('/').map(encodeURIComponent).join('/')}/json`,
      headers: auth === null ? {} : { 'x-registry-auth': auth },
      deadlineMs: REGISTRY_DEADLINE_MS,
      signal,
    })
    .catch((error: unknown) => {
      if (signal.aborted) throw toAbortFault(signal);
      throw error instanceof Fault && error.code !== 'ENGINE_UNREACHABLE' ? createFault(error.message) : error;
    });
  const digest = response.Descriptor?.digest ?? '';
  if (!DIGEST.test(digest)) throw createFault('the response has no digest');
  return { digest, platforms: toSwarmPlatforms(response.Platforms ?? []) };
}

export interface RegistryLookup {
  readonly client: ApiClient;
  readonly image: string;
  /** The X-Registry-Auth header. */
  readonly auth: string | null;
  /** Whether the engine's loopback address is this host's. */
  readonly isOnThisHost: (() => Promise<boolean>) | undefined;
  readonly signal: AbortSignal;
}

export class RegistryDigests {
  readonly #environment: Environment;
  /**
   * The registries that this process could not reach, by origin, with the time until which only the engine asks them.
   */
  readonly #unreachable = new Map<string, number>();

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** Throws IMAGE_PULL_FAILED. */
  async read(lookup: RegistryLookup): Promise<string> {
    const { client, image, auth, signal } = lookup;
    const digest = await this.#head(lookup).catch(() => null);
    if (digest !== null && DIGEST.test(digest)) return digest;
    return (await inspectRegistryImage(client, image, auth, signal)).digest;
  }

  async #head({ client, image, auth, isOnThisHost, signal }: RegistryLookup): Promise<string | null> {
    const { DOCKER_HUB_ORIGIN, headManifest } = await import('./manifest-head.ts');
    const registry = getImageRegistry(image);
    const isHub = registry === DEFAULT_REGISTRY;
    const isLoopback = !isHub && LOOPBACK.test(new URL(`https://${registry}`).hostname);
    // A mirror may hold another image than Docker Hub, and answers from its cache.
    if (isHub && (await hasMirrors(client, signal))) return null;
    // `localhost:5000` is another registry on each host. The one on this host must not get the credentials that are
    // meant for the one on the engine's host.
    if (isLoopback && !(client.host.url.startsWith('unix://') && (await isOnThisHost?.()))) return null;
    const name = getRepository(image);
    const query = {
      repository: isHub ? name.replace(/^[^/]+$/, 'library/$&') : name.slice(registry.length + 1),
      reference: splitImage(image).tag,
      credentials: auth === null ? null : decodeRegistryAuth(auth),
      // Like the engine, reach a loopback registry without a proxy, and also without TLS.
      environment: isLoopback ? {} : this.#environment,
      signal,
    };
    const origins = isHub
      ? [DOCKER_HUB_ORIGIN]
      : [`https://${registry}`, ...(isLoopback ? [`http://${registry}`] : [])];
    for (const origin of origins) {
      if (performance.now() < (this.#unreachable.get(origin) ?? 0)) continue;
      try {
        return await headManifest({ ...query, origin });
      } catch {
        signal.throwIfAborted();
        this.#unreachable.set(origin, performance.now() + UNREACHABLE_MS);
      }
    }
    return null;
  }
}

async function hasMirrors(client: ApiClient, signal: AbortSignal): Promise<boolean> {
  const { RegistryConfig } = await client.json<{
    readonly RegistryConfig?: { readonly Mirrors?: readonly string[] | null };
  }>({ method: 'GET', path: '/info', signal });
  return (RegistryConfig?.Mirrors ?? []).length > 0;
}
