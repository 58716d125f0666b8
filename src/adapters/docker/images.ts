// The Engine API calls that tag, transfer and remove local images.
import { Fault } from '../../core/fault.ts';
import { type ApiClient, toAbortFault } from './api/client.ts';
import { splitImage } from './image-pull.ts';

export async function listImageVolumes(client: ApiClient, image: string, signal: AbortSignal): Promise<string[]> {
  const path = `/images/${image.split('/').map(encodeURIComponent).join('/')}/json`;
  const found = await client.json<{ Config?: { Volumes?: object | null } | null }>({ method: 'GET', path, signal });
  return Object.keys(found.Config?.Volumes ?? {});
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
