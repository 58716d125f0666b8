// Transfers volume data through the Docker archive API (`docker cp`), using a container that is never started. This is
// the last resort: reads lose extended attributes and sub-second times, writes lose setuid bits, and the engine does
// not report the files that it skips.

import { randomUUID } from 'node:crypto';
import { TarListing } from '../../../core/archive/tar-listing.ts';
import { encodeTarHeader, TAR_END_MARKER } from '../../../core/archive/tar-writer.ts';
import { Fault } from '../../../core/fault.ts';
import { type ApiClient, toAbortFault } from '../../docker/api/client.ts';
import {
  createVolumeContainer,
  helperLabel,
  helperOwnerLabel,
  removeHelper,
} from '../../docker/helper/temporary-container.ts';
import { chownVolumeRoot } from '../../docker/volume-owner.ts';
import type { Programs } from '../../process/run.ts';
import { awaitHelperRemoval } from '../helper-cleanup.ts';
import { streamWithStallTimeout } from '../stall-timeout.ts';
import { writeTar } from '../tar-command.ts';
import {
  describePayloadLocation,
  getPayloadHostPath,
  type PayloadLocation,
  type PayloadTransport,
} from './transport.ts';

const MOUNT_POINT = '/payload';
const REMOVE_TIMEOUT_MS = 30_000;

/** These sentences are stored in manifests, so they must not change. */
export const NOT_CAPTURED_BY_ENGINE_API = [
  'extended attributes other than file capabilities',
  'access control lists',
  'parts of seconds of modification times',
  'sockets, and whatever the engine could not read: it does not say',
] as const;

/** Returns a tar with only the first entry, which is the volume's root. */
async function readRootOnly(tar: AsyncIterable<Buffer>): Promise<Buffer> {
  const headers: Buffer[] = [];
  const listing = new TarListing({
    onEntry: ({ mode, uid, gid }) => void headers.push(encodeTarHeader('./', 0, '5', mode, { uid, gid })),
  });
  for await (const chunk of tar) {
    listing.write(chunk);
    if (headers[0]) return Buffer.concat([headers[0], TAR_END_MARKER]);
  }
  throw new Error('the response was truncated');
}

export function openEngineApiTransport(options: {
  readonly programs: Programs;
  readonly client: ApiClient;
  readonly env: Readonly<Record<string, string>>;
  /** Any image works, because it is never run. If this one is null or missing, the engine's first image is used. */
  readonly image: string | null;
  /** Identifies this process in a container label, so that its helper containers can be removed after a crash. */
  readonly owner: string;
  readonly stallMs: number;
}): PayloadTransport {
  const { programs, client, env, stallMs } = options;

  async function selectImage(signal: AbortSignal): Promise<string | null> {
    if (options.image !== null) {
      const path = `/images/${encodeURIComponent(options.image)}/json`;
      const { status } = await client.send({ method: 'GET', path, accept: [404], signal });
      if (status !== 404) return options.image;
    }
    const images = await client.json<readonly { Id: string }[]>({ method: 'GET', path: '/images/json', signal });
    return images[0]?.Id ?? null;
  }

  async function createContainer(
    location: PayloadLocation,
    signal: AbortSignal,
  ): Promise<{ id: string; image: string }> {
    if (location.kind !== 'volume') throw new Error('the engine-api transport supports only volumes');
    const image = await selectImage(signal);
    if (image === null)
      throw new Fault('PAYLOAD_NO_WAY', 'cannot create a helper container: the Docker engine has no images');
    // Pass no signal: a cancelled request could create a container whose ID is never received, and leak it.
    const id = await createVolumeContainer(client, {
      name: `windlass-payload-${randomUUID()}`,
      image,
      labels: { [helperLabel]: 'payload', [helperOwnerLabel]: options.owner },
      volume: location.name,
      mountPoint: MOUNT_POINT,
    });
    return { id, image };
  }

  const remove = (id: string) => removeHelper(client, id, AbortSignal.timeout(REMOVE_TIMEOUT_MS));

  return {
    kind: 'engine-api',
    fidelity: 'portable',
    async findObstacle(location, { signal, excludes }) {
      if (location.kind !== 'volume') return 'the Docker archive API is used only for volumes';
      if (excludes) return 'the Docker archive API cannot exclude files';
      return (await selectImage(signal)) === null ? 'the Docker engine has no image for a helper container' : null;
    },
    async *read(location, { signal, exclude, onNotCaptured, onStall }) {
      const { id } = await createContainer(location, signal);
      let hasFailed = false;
      try {
        const response = await client.stream({
          method: 'GET',
          path: `/containers/${id}/archive`,
          query: { path: `${MOUNT_POINT}/.` },
          signal,
        });
        try {
          const tar = streamWithStallTimeout(
            response as AsyncIterable<Buffer>,
            stallMs,
            `reading ${describePayloadLocation(location)}`,
            onStall,
          );
          if (exclude.includes('*')) return yield await readRootOnly(tar);
          yield* tar;
          if (!response.complete) throw new Error('the response was truncated');
        } catch (cause) {
          if (signal.aborted) throw toAbortFault(signal);
          if (cause instanceof Fault) throw cause;
          throw new Fault(
            'PAYLOAD_FAILED',
            `cannot read ${describePayloadLocation(location)}: the transfer from the Docker engine was interrupted`,
            { cause },
          );
        } finally {
          response.destroy();
        }
        for (const description of NOT_CAPTURED_BY_ENGINE_API) onNotCaptured(description);
      } catch (error) {
        hasFailed = true;
        throw error;
      } finally {
        await awaitHelperRemoval(remove(id), hasFailed);
      }
    },
    async write(location, tar, { signal, root }) {
      const { id, image } = await createContainer(location, signal);
      let hasFailed = false;
      try {
        // Use the docker CLI, because ApiClient cannot stream a request body of unknown length.
        const args = ['cp', '--quiet', '-', `${id}:${MOUNT_POINT}`];
        const child = await programs.spawnStream({ program: 'docker', args, cwd: '/', env, signal });
        await writeTar(child, tar, {
          signal,
          displayName: describePayloadLocation(location),
          folder: getPayloadHostPath(location),
          stallMs,
        });
      } catch (error) {
        hasFailed = true;
        throw error;
      } finally {
        await awaitHelperRemoval(remove(id), hasFailed);
      }
      // The engine skips the tar entry for the root directory, so its owner is set separately.
      if (root !== null && location.kind === 'volume')
        await chownVolumeRoot(client, location.name, root, image, signal);
    },
    // The Docker archive API has no call that flushes data to disk.
    flush: async () => {},
  };
}
