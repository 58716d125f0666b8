// Inspects, creates and removes Docker volumes for backups and restores.
import { Fault } from '../../core/fault.ts';
import type { NewVolume, VolumeFacts } from '../../ports/payloads.ts';
import type { ApiClient } from '../docker/api/client.ts';
import { removeOwnerHelpers } from './helper-cleanup.ts';

const DISK_USAGE_TIMEOUT_MS = 10 * 60_000;

interface ApiVolume {
  readonly Name: string;
  readonly Driver: string;
  readonly Mountpoint: string;
  readonly CreatedAt?: string;
  readonly Options?: Readonly<Record<string, string>> | null;
  readonly Labels?: Readonly<Record<string, string>> | null;
}

interface DiskUsage {
  readonly Volumes?: readonly { readonly Name: string; readonly UsageData?: { readonly Size: number } }[] | null;
}

export interface Volumes {
  find(name: string, signal: AbortSignal): Promise<VolumeFacts | null>;
  create(volume: NewVolume, signal: AbortSignal): Promise<void>;
  remove(name: string, signal: AbortSignal): Promise<void>;
  sizeBytes(name: string, signal: AbortSignal): Promise<number | null>;
}

export function openVolumes(client: ApiClient): Volumes {
  const volumePath = (name: string): string => `/volumes/${encodeURIComponent(name)}`;

  async function find(name: string, signal: AbortSignal) {
    const { status, body } = await client.send({ method: 'GET', path: volumePath(name), accept: [404], signal });
    if (status === 404) return null;
    const volume = JSON.parse(body.toString('utf8')) as ApiVolume;
    return {
      name: volume.Name,
      driver: volume.Driver,
      driverOpts: volume.Options ?? {},
      labels: volume.Labels ?? {},
      mountpoint: volume.Mountpoint,
      createdAt: volume.CreatedAt ?? '',
    };
  }

  // The engine walks every volume for each request, so the concurrent calls of one operation share a request.
  const measuring = new Map<AbortSignal, Promise<DiskUsage>>();

  function readDiskUsage(signal: AbortSignal): Promise<DiskUsage> {
    const request = { path: '/system/df', query: { type: 'volume' }, deadlineMs: DISK_USAGE_TIMEOUT_MS, signal };
    const usage =
      measuring.get(signal) ??
      client.json<DiskUsage>({ method: 'GET', ...request }).finally(() => measuring.delete(signal));
    measuring.set(signal, usage);
    return usage;
  }

  return {
    find,
    async create(volume, signal) {
      // Check first, because Docker reports success when the volume already exists.
      if ((await find(volume.name, signal)) !== null) {
        throw new Fault('PAYLOAD_EXISTS', `volume ${volume.name} already exists`, {
          data: { volume: volume.name },
        });
      }
      // Pass no signal: after a cancelled request it would be unknown whether the volume was created.
      await client.send({
        method: 'POST',
        path: '/volumes/create',
        body: {
          Name: volume.name,
          Driver: volume.driver ?? 'local',
          DriverOpts: volume.driverOpts ?? {},
          Labels: volume.labels ?? {},
        },
      });
    },
    async remove(name, signal) {
      const { status } = await client.send({ method: 'DELETE', path: volumePath(name), accept: [404, 409], signal });
      if (status !== 409) return;
      await removeOwnerHelpers(client, name, signal);
      await client.send({ method: 'DELETE', path: volumePath(name), accept: [404], signal });
    },
    async sizeBytes(name, signal) {
      const usage = await readDiskUsage(signal);
      const size = usage.Volumes?.find((volume) => volume.Name === name)?.UsageData?.Size ?? -1;
      return size < 0 ? null : size;
    },
  };
}
