// Reuses the list of an engine's images while the engine's event log shows that none has changed. The containerd store
// reads the manifests of every image for each list, which takes a second for about a hundred images, and one deploy or
// backup observes the engine about ten times.
import { parseJsonMap } from '../../core/json.ts';
import type { ObservedImage } from '../../core/state/observed.ts';
import type { ApiClient } from './api/client.ts';

/** Older engines do not log every build. */
const MIN_ENGINE_VERSION = 28;
/** A shorter list costs no more than reading the log. */
const MIN_IMAGES = 6;
/** The engine drops its oldest event once it has this many. */
const KEPT_EVENTS = 256;
/** The log misses what `ctr` does, and a restart empties it. This is how long such a change can stay unnoticed. */
const MAX_AGE_MS = 15_000;
/** /info hangs on a Swarm manager without a quorum, whose images can still be listed. */
const DEADLINE_MS = 2_000;

type ListImages = (signal?: AbortSignal) => Promise<readonly ObservedImage[]>;

/** A time on the engine's own clock, which is the clock of its events. */
interface EngineTime {
  readonly engineId: string;
  readonly ms: number;
}

export function reuseImageList(client: ApiClient, listImages: ListImages): ListImages {
  let last: { readonly since: EngineTime | null; readonly images: readonly ObservedImage[] } | null = null;
  let isContainerdStore = true;

  /** Returns null for an engine whose list is not reused. */
  async function readTime(signal: AbortSignal | undefined): Promise<EngineTime | null> {
    const info = await client.json<{ ID: string; SystemTime: string; DriverStatus?: string[][] | null }>({
      method: 'GET',
      path: '/info',
      deadlineMs: DEADLINE_MS,
      signal,
    });
    isContainerdStore = (info.DriverStatus ?? []).flat().includes('io.containerd.snapshotter.v1');
    return isContainerdStore ? { engineId: info.ID, ms: Date.parse(info.SystemTime) } : null;
  }

  return async (signal) => {
    const isRecent = Number.parseInt((await client.version()).engine, 10) >= MIN_ENGINE_VERSION;
    const isSlow = isContainerdStore && (last === null || last.images.length >= MIN_IMAGES);
    // If the time or the log cannot be read, the images are listed, and that call reports what is wrong with the engine.
    const now = isRecent && isSlow ? await readTime(signal).catch(() => null) : null;
    const known = last;
    if (now && known?.since && (await areImagesUnchanged(client, known.since, now, signal).catch(() => false)))
      return known.images;
    last = { since: now, images: await listImages(signal) };
    return last.images;
  };
}

async function areImagesUnchanged(
  client: ApiClient,
  since: EngineTime,
  now: EngineTime,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const isFresh = since.engineId === now.engineId && now.ms >= since.ms && now.ms - since.ms <= MAX_AGE_MS;
  if (!isFresh) return false;
  // Both times are rounded down. There is no filter, because only the count of all events shows that none was dropped.
  const query = { since: (since.ms / 1000).toFixed(3), until: ((now.ms + 1) / 1000).toFixed(3) };
  const { body } = await client.send({ method: 'GET', path: '/events', query, deadlineMs: DEADLINE_MS, signal });
  const events = body.toString('utf8').split('\n').filter(Boolean).map(parseJsonMap);
  // Events after `until` take room in the log too, so half of it is left for them.
  return events.length < KEPT_EVENTS / 2 && events.every((event) => event !== null && event['Type'] !== 'image');
}
