// Holds the first install of a stack whose data is only in the archives of another controller, as on a new host.
import { type Manifest, readManifest } from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { waitAtMost } from '../../core/async/race.ts';
import { isServerImage } from '../../core/databases/products.ts';
import { listWorkloads } from '../../core/diff/workloads.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import { isAnonymous } from '../../core/storage/location.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { holdsData, inspectLocation } from '../storage/inspect-location.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { observeOtherNodes } from '../storage/swarm-nodes.ts';
import { NO_RECORD } from '../storage/track-storage.ts';

const STORE_TIMEOUT_MS = 30_000;
/** How long one listing, or the lack of one, serves all new stacks. */
const LISTING_VALID_MS = 60_000;

/** `locked` is an encrypted store whose key this controller lacks, and null one that does not answer. */
type Listing = readonly ArchiveStoreEntry[] | 'locked' | null;

const LISTINGS = new WeakMap<ArchiveBackend, { readonly listing: Promise<Listing>; validUntilMs: number }>();

export async function listArchivedData(deps: Dependencies, evaluated: EvaluatedStack): Promise<Stake[]> {
  const { archives } = deps;
  const { name, index, resolved } = evaluated;
  const { desired } = resolved;
  if (!archives || evaluated.applied || evaluated.attempt || isKnown(deps, name) || awaitsRestore(deps, name))
    return [];
  if (listWorkloads(index, desired.project).length > 0 || isRestoring(deps, evaluated)) return [];
  const uses = listDefinedUses(desired, index).filter(({ isWritable }) => isWritable);
  // The image of a server declares a volume by itself.
  if (uses.length === 0 && !desired.services.some(({ image }) => isServerImage(image))) return [];
  const listing = await listArchives(deps, archives);
  const own = (listing === 'locked' ? [] : (listing ?? [])).filter(
    (entry) => entry.kind === 'archive' && entry.stack === name && !entry.only,
  );
  const [newest] = own;
  if (!newest && listing !== 'locked') return [];
  const manifest = newest && (await readUntrusted(deps, archives, newest.id));
  // Without a manifest, nothing tells which of the mounts had data.
  const wanted = manifest ? listArchivedMounts(evaluated, manifest, uses) : [uses];
  const isMissing = await Promise.all(wanted.map((mounts) => isEmpty(deps, evaluated, mounts)));
  if (!isMissing.includes(true)) return [];
  const request = `windlass request recover --archive latest --stacks ${name} --reason "new host" --wait`;
  return [
    {
      code: 'DATA_IN_ARCHIVE',
      services: desired.services.map((service) => service.name),
      message: newest
        ? 'it would be installed empty, although the archive store has backups of it from before this controller'
        : 'it would be installed empty, although the archive store has encrypted backups that this controller cannot open',
      cure: `with a recovery kit, stop the controller, move the files in ${deps.settings.stateDir} away except archives and stacks, and run \`windlass bootstrap KIT\`; without one, ${newest ? `add the key that \`windlass backups show ${newest.id.slice(0, 12)}\` names to \`archives.trustedKeys\`` : 'put the old age.key into that folder'} and run \`${request}\``,
      acceptedBy: 'without-data',
    },
  ];
}

/** The record of a stack's storage outlasts its removal, and its history a purge. */
export const isKnown = ({ state, store }: Dependencies, stack: string): boolean =>
  state.stack.storage.get(stack) !== null ||
  state.stack.lastBackups.get(stack) !== null ||
  store.runs({ stack, outcome: 'succeeded', limit: 1 }).length > 0;

/** Such a stack is kept from an empty install already, by a hold whose advice a second cure would contradict. */
export const awaitsRestore = ({ state, store }: Dependencies, stack: string): boolean =>
  store.holds(stack).some(({ because }) => because === 'unrestored') ||
  [...state.request.awaitedStacks.entries().values()].some((names) => names.includes(stack));

/** Call this when an operator has decided to deploy a new stack without its archives. */
export function allowEmptyInstall({ state, store }: Dependencies, stack: string): void {
  if (!store.applied(stack) && !state.stack.storage.get(stack)) state.stack.storage.put(stack, NO_RECORD);
}

/** A store whose key is missing may have the archives of any stack. */
export async function mayHaveArchives(deps: Dependencies, stack: string): Promise<boolean> {
  const listing = deps.archives && (await listArchives(deps, deps.archives));
  return listing === 'locked' || (listing ?? []).some((entry) => entry.kind === 'archive' && entry.stack === stack);
}

/** Returns null if the work has not ended in time. */
async function readInTime<T>({ clock }: Dependencies, work: Promise<T>): Promise<T | null> {
  return (await waitAtMost(clock, STORE_TIMEOUT_MS, work)) ? work : null;
}

function listArchives(deps: Dependencies, archives: ArchiveBackend): Promise<Listing> {
  const last = LISTINGS.get(archives);
  if (last && deps.clock.nowMs() < last.validUntilMs) return last.listing;
  const isLocked = (code: string): boolean => code === 'ARCHIVE_KEY_WRONG';
  const listing = (archives.own ?? archives.store).list().then(
    (entries): Listing =>
      entries.length > 0 && entries.every((entry) => entry.kind === 'damaged' && isLocked(entry.code))
        ? 'locked'
        : entries,
    (error: unknown) => (isLocked(asFault(error, 'ARCHIVE_FAILED').code) ? 'locked' : null),
  );
  const entry = {
    validUntilMs: Number.POSITIVE_INFINITY,
    listing: readInTime(deps, listing).finally(() => {
      entry.validUntilMs = deps.clock.nowMs() + LISTING_VALID_MS;
    }),
  };
  LISTINGS.set(archives, entry);
  return entry.listing;
}

/** A new controller does not trust the old one's key yet. A forged manifest could only hold an install. */
async function readUntrusted(deps: Dependencies, { store }: ArchiveBackend, id: string): Promise<Manifest | null> {
  try {
    const stored = await readInTime(deps, store.manifest(id, 'cached'));
    const parsed = stored && readManifest(stored.bytes);
    return parsed?.kind === 'archive' ? parsed.manifest : null;
  } catch (error) {
    if (error instanceof Fault) return null;
    throw error;
  }
}

const hasContent = ({ kind, entries, contentBytes, rebuilt }: PayloadRecord): boolean =>
  kind === 'dump' || rebuilt !== undefined || (contentBytes ?? entries.count - 1) > 0;

/** For each piece of archived data, lists the mounts at which the stack may have it already. */
function listArchivedMounts({ resolved }: EvaluatedStack, { payloads, mounts }: Manifest, uses: readonly Use[]) {
  return payloads.filter(hasContent).map(({ kind, name, anonymous }) => {
    if (kind === 'dump') return uses.filter(({ service }) => service === name);
    const volume = kind === 'volume' && resolved.desired.volumes.find(({ key }) => key === name)?.name;
    const places = anonymous
      ? [anonymous]
      : (mounts ?? []).filter(({ source }) => source === name || source.endsWith(`/${name}`));
    const same = uses.filter(
      (use) =>
        (use.location.kind === 'volume' && use.location.name === volume) ||
        places.some(({ service, target }) => service === use.service && target === use.target),
    );
    // Data that git mounts differently today may be in any of the stack's places.
    return same.length > 0 ? same : uses;
  });
}

/** A place that cannot be read counts as filled. On Swarm, the data may be on any node. */
export async function isEmpty(deps: Dependencies, { name, index, resolved }: EvaluatedStack, uses: readonly Use[]) {
  const others = resolved.desired.swarm ? await observeOtherNodes(deps, index, () => true) : [];
  for (const node of [{ deps, index }, ...others])
    for (const { location } of uses) {
      if (isAnonymous(location)) continue;
      if (location.kind === 'volume' && !node.index.volumes.has(location.name)) continue;
      if (holdsData(await inspectLocation(node.deps, location, { stack: name }))) return false;
    }
  return true;
}
