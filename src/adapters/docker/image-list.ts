// Reuses the list of an engine's images while the engine's event log shows that none has changed. The containerd store
// reads the manifests of every image for each list, which takes a second for about a hundred images, and one deploy or
// backup observes the engine about ten times.
import { isKeepTag } from '../../core/images/keep-tags.ts';
import type { ObservedImage } from '../../core/state/observed.ts';
import type { ApiClient } from './api/client.ts';
import type { ApiEvent } from './events.ts';

/** Older engines do not log every build. */
const MIN_ENGINE_VERSION = 28;
/** A shorter list costs no more than reading the log. */
const MIN_IMAGES = 6;
/** The engine drops its oldest event once it has this many. */
const KEPT_EVENTS = 256;
/** The log misses what `ctr` does, and a restart empties it. This is how long such a change can stay unnoticed. */
const MAX_AGE_MS = 30_000;
/** An event gets its time shortly before it enters the log, so the end of the last read is read again. */
const OVERLAP_MS = 1_000;
/** /info hangs on a Swarm manager without a quorum, whose images can still be listed. */
const DEADLINE_MS = 2_000;

type ListImages = (signal?: AbortSignal) => Promise<readonly ObservedImage[]>;

/** A time on the engine's own clock, which is the clock of its events. */
interface EngineTime {
  readonly engineId: string;
  readonly ms: number;
}

interface KnownImages {
  /** Null if the list cannot be reused. */
  readonly listedAt: EngineTime | null;
  readonly followedToMs: number;
  readonly images: readonly ObservedImage[];
}

export function reuseImageList(client: ApiClient, listImages: ListImages): ListImages {
  let last: KnownImages | null = null;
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
    const followed = now && last && (await followLog(client, last, now, signal).catch(() => null));
    last = followed ?? { listedAt: now, followedToMs: 0, images: await listImages(signal) };
    return last.images;
  };
}

/** Brings the list up to date from the log. Returns null if the images must be listed again. */
async function followLog(
  client: ApiClient,
  { listedAt, followedToMs, images }: KnownImages,
  now: EngineTime,
  signal: AbortSignal | undefined,
): Promise<KnownImages | null> {
  if (listedAt?.engineId !== now.engineId) return null;
  const sinceMs = Math.max(listedAt.ms, followedToMs - OVERLAP_MS);
  const isFresh = now.ms >= sinceMs && now.ms - listedAt.ms <= MAX_AGE_MS;
  if (!isFresh) return null;
  // Both times are rounded down. There is no filter, because only the count of all events shows that none was dropped.
  const query = { since: (sinceMs / 1000).toFixed(3), until: ((now.ms + 1) / 1000).toFixed(3) };
  const { body } = await client.send({ method: 'GET', path: '/events', query, deadlineMs: DEADLINE_MS, signal });
  const lines = body.toString('utf8').split('\n').filter(Boolean);
  // Events after `until` take room in the log too, so half of it is left for them.
  if (lines.length >= KEPT_EVENTS / 2) return null;
  let current: readonly ObservedImage[] | null = images;
  for (const line of lines) current &&= applyEvent(current, JSON.parse(line) as ApiEvent);
  return current && { listedAt, followedToMs: now.ms, images: current };
}

/** Returns null for any change but a keep tag that is added or removed. */
function applyEvent(images: readonly ObservedImage[], event: ApiEvent): readonly ObservedImage[] | null {
  if (event.Type !== 'image') return images;
  const name = event.Actor?.Attributes?.['name'] ?? '';
  const image = images.find(({ id }) => id === event.Actor?.ID);
  // An image without another tag may go with its keep tag.
  if (!image?.tags.length || !isKeepTag(name) || (event.Action !== 'tag' && event.Action !== 'untag')) return null;
  const hasMoved = images.some((other) => other !== image && other.keepTags?.includes(name));
  if (hasMoved) return null;
  const others = (image.keepTags ?? []).filter((tag) => tag !== name);
  const keepTags = event.Action === 'tag' ? [...others, name] : others;
  return images.with(images.indexOf(image), { ...image, keepTags });
}
