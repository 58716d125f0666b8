// Labels and removes helper containers. It also creates a container that is never started, through which Docker's
// archive API (`docker cp`) can reach a volume.
import { LABELS } from '../../../core/state/labels.ts';
import type { ApiClient } from '../api/client.ts';

/** Marks helper containers, so that those left by a crash can be found. */
export const helperLabel = LABELS.helper;
/**
 * The value of `helperLabel` for a helper that only reaches a node's files. Windlass ignores such containers when it
 * reads the engine's state and events.
 */
export const FILES_HELPER = 'files';
export const helperOwnerLabel = LABELS.helperOwner;

interface VolumeContainer {
  readonly name: string;
  readonly image: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly volume: string;
  readonly mountPoint: string;
}

/** Returns the ID of a container that is never started, so any image works. */
export async function createVolumeContainer(
  client: ApiClient,
  { name, image, labels, volume, mountPoint }: VolumeContainer,
  signal?: AbortSignal,
): Promise<string> {
  const body = {
    Image: image,
    // The entrypoint never runs, but Docker refuses to create a container without a command.
    Entrypoint: ['true'],
    Labels: labels,
    NetworkDisabled: true,
    HostConfig: {
      NetworkMode: 'none',
      Mounts: [{ Type: 'volume', Source: volume, Target: mountPoint, VolumeOptions: { NoCopy: true } }],
    },
  };
  const path = '/containers/create';
  return (await client.json<{ Id: string }>({ method: 'POST', path, query: { name }, body, signal })).Id;
}

/** Keeps the container's volumes. Returns false if there was no such container. */
export async function removeHelper(client: ApiClient, idOrName: string, signal?: AbortSignal): Promise<boolean> {
  const [path, query] = [`/containers/${idOrName}`, { force: true, v: false }];
  return (await client.send({ method: 'DELETE', path, query, accept: [404, 409], signal })).status !== 404;
}
