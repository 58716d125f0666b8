// The Engine API calls that compare, tag, transfer and remove local images.

import { Fault } from '../../core/fault.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { ImageDefaults } from '../../ports/container-engine.ts';
import { type ApiClient, toAbortFault } from './api/client.ts';
import { splitImage } from './image-pull.ts';
import { containerPath } from './state-reader.ts';

const toInspectPath = (image: string): string => `/images/${image.split('/').map(encodeURIComponent).join('/')}/json`;

export async function findImageId(client: ApiClient, image: string, signal?: AbortSignal): Promise<string | null> {
  const found = await client.json<{ Id?: string }>({
    method: 'GET',
    path: toInspectPath(image),
    accept: [404],
    signal,
  });
  return found.Id ?? null;
}

export async function listImageVolumes(client: ApiClient, image: string, signal: AbortSignal): Promise<string[]> {
  const path = toInspectPath(image);
  const found = await client.json<{ Config?: { Volumes?: object | null } | null }>({ method: 'GET', path, signal });
  return Object.keys(found.Config?.Volumes ?? {});
}

export async function readImageDefaults(client: ApiClient, image: string, signal: AbortSignal): Promise<ImageDefaults> {
  const path = toInspectPath(image);
  const { Config } = await client.json<{
    Config?: { Env?: string[] | null; User?: string; Cmd?: string[] | null } | null;
  }>({ method: 'GET', path, signal });
  const variables = (Config?.Env ?? []).map((entry) => entry.split(/=(.*)/s, 2));
  return { environment: Object.fromEntries(variables), user: Config?.User ?? '', command: Config?.Cmd ?? [] };
}

interface ApiImageInspect {
  readonly Os?: string;
  readonly Architecture?: string;
  readonly Variant?: string;
  readonly RootFS?: { readonly Layers?: readonly string[] };
  readonly Config?: { readonly Image?: string; readonly Labels?: Readonly<Record<string, string>> | null };
}

export async function digestImageContent(
  client: ApiClient,
  id: string,
  signal: AbortSignal,
  platform = '',
): Promise<string | null> {
  const path = `/images/${encodeURIComponent(id)}/json`;
  const [os, architecture, variant] = platform.split('/');
  const query = architecture ? { platform: JSON.stringify({ os, architecture, variant }) } : {};
  const { status, body } = await client.send({ method: 'GET', path, query, accept: [404], signal });
  if (status === 404) return null;
  const { Os, Architecture, Variant, RootFS, Config }: ApiImageInspect = JSON.parse(body.toString('utf8'));
  // `Config.Image` is left out of the digest. The classic builder notes the parent image there, which differs with each
  // label.
  const { Image: _parent, Labels, ...settings } = Config ?? {};
  const labels = Object.entries(Labels ?? {}).filter(
    ([key]) => key !== LABELS.build && !key.startsWith('com.docker.compose.'),
  );
  return digestParts(JSON.stringify([Os, Architecture, Variant, RootFS?.Layers, settings, labels]));
}

/** An image's ID covers the attestations of its build, but the manifest for the container's platform does not. */
export async function findEqualImage(
  client: ApiClient,
  container: string,
  signal?: AbortSignal,
): Promise<string | null> {
  const { ImageManifestDescriptor: manifest } = await client.json<{
    ImageManifestDescriptor?: { digest?: string } | null;
  }>({ method: 'GET', path: containerPath(container, '/json'), signal });
  // Only the containerd store of Engine 28 and later records the manifest.
  if (!manifest?.digest) return null;
  const images = await client.json<readonly { Id: string; Manifests?: readonly { ID: string }[] | null }[]>({
    method: 'GET',
    path: '/images/json',
    query: { manifests: true },
    signal,
  });
  return images.find(({ Manifests }) => Manifests?.some(({ ID }) => ID === manifest.digest))?.Id ?? null;
}

export async function tagImage(client: ApiClient, id: string, reference: string, signal: AbortSignal): Promise<void> {
  const { name, tag } = splitImage(reference);
  await client.send({
    method: 'POST',
    path: `/images/${encodeURIComponent(id)}/tag`,
    query: { repo: name, tag },
    signal,
  });
}

export async function removeImage(client: ApiClient, id: string, signal: AbortSignal): Promise<boolean> {
  try {
    await client.send({ method: 'DELETE', path: `/images/${encodeURIComponent(id)}`, accept: [404], signal });
    return true;
  } catch (error) {
    if (error instanceof Fault && error.data['status'] === 409) return false;
    throw error;
  }
}

/** The engine sends the response headers only after it has read or prepared the whole image. */
const TRANSFER_DEADLINE_MS = 60 * 60_000;

export async function* saveImage(client: ApiClient, id: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const path = `/images/${encodeURIComponent(id)}/get`;
  const response = await client.stream({ method: 'GET', path, deadlineMs: TRANSFER_DEADLINE_MS, signal });
  try {
    yield* response;
  } catch (cause) {
    if (signal.aborted) throw toAbortFault(signal);
    throw new Fault('ENGINE_UNREACHABLE', `the connection was lost while image ${id} was being read`, { cause });
  }
}

export async function loadImage(
  client: ApiClient,
  image: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Promise<void> {
  const { body } = await client.send({
    method: 'POST',
    path: '/images/load',
    query: { quiet: true },
    upload: image,
    deadlineMs: TRANSFER_DEADLINE_MS,
    signal,
  });
  // A failed load still has status 200, and reports its error in the stream of JSON messages.
  const failure = body
    .toString('utf8')
    .split('\n')
    .find((line) => line.includes('"errorDetail"'));
  if (failure !== undefined) throw new Fault('ENGINE_REFUSED', `cannot load the image: ${failure.trim()}`);
}
