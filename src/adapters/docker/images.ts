// The Engine API calls that read a tag's digest from its registry, and that tag, transfer and remove local images.
import { Fault } from '../../core/fault.ts';
import { type ApiClient, toAbortFault } from './api/client.ts';
import { splitImage } from './image-pull.ts';

const REGISTRY_DEADLINE_MS = 60_000;

/** The engine contacts the registry, so its certificates, proxy and insecure registries apply as they do to a pull. */
export async function readRegistryDigest(
  client: ApiClient,
  image: string,
  auth: string | null,
  signal: AbortSignal,
): Promise<string> {
  const createFault = (reason: string): Fault =>
    new Fault('IMAGE_PULL_FAILED', `cannot check ${image} in its registry: ${reason}`, { data: { image } });
  const response = await client
    .json<{ readonly Descriptor?: { readonly digest?: string } }>({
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
  if (!/^sha(256|384|512):[0-9a-f]{64,128}$/.test(digest)) throw createFault('the response has no digest');
  return digest;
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
