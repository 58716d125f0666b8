// Holds the first install of a stack whose data is only in the archives of another controller, as on a new host.
// While the store cannot be read, any stack with data may be such a stack.
import { type Manifest, readManifest } from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { waitAtMost } from '../../core/async/race.ts';
import { isServerImage } from '../../core/databases/products.ts';
import { listWorkloads } from '../../core/diff/workloads.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { getImageName } from '../../core/images/image-name.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { isExpendable, KEY_VALUE_STORES } from '../../core/storage/expendable.ts';
import { isAnonymous } from '../../core/storage/location.ts';
import { listDefinedUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { listUnreadArchives, wasListedWithout } from '../../state/listed-stacks.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { holdsData, inspectLocation } from '../storage/inspect-location.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { observeOtherNodes } from '../storage/swarm-nodes.ts';
import { NO_RECORD } from '../storage/track-storage.ts';
import { isSuppliedByGit } from './empty-start.ts';

const STORE_TIMEOUT_MS = 30_000;
/** A store that has just failed gets less time, because other stacks are evaluated together with the one that waits. */
const RETRY_TIMEOUT_MS = 2_000;
/** How long one listing serves all new stacks. */
const LISTING_VALID_MS = 60_000;
const FAILURE_VALID_MS = 10_000;

interface Listing {
  readonly entries: readonly ArchiveStoreEntry[];
  /** The store is encrypted to a key that this controller lacks. */
  readonly isLocked?: boolean;
  /** Why the store may have more archives than `entries` shows. */
  readonly problem?: string | undefined;
}

interface CachedListing {
  listing: Promise<Listing>;
  validUntilMs: number;
  hasFailed: boolean;
}

const LISTINGS = new WeakMap<ArchiveBackend, CachedListing>();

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
  const { entries, isLocked, problem } = await listArchives(deps, archives);
  const newest = entries.find((entry) => entry.kind === 'archive' && entry.stack === name && !entry.only);
  if (!newest && !isLocked) return problem === undefined ? [] : listUnknownData(deps, evaluated, uses, problem);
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

/** Lists the stake of an install while the store cannot tell whether it has archives of the stack. */
async function listUnknownData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  uses: readonly Use[],
  problem: string,
): Promise<Stake[]> {
  const { name, resolved } = evaluated;
  const location = deps.archives?.location;
  if (wasListedWithout(deps.state, location, name) || !(await lacksData(deps, evaluated, uses))) return [];
  const store = location === undefined ? 'the archive store' : `the archive store ${location}`;
  return [
    {
      code: 'DATA_MAY_BE_IN_ARCHIVE',
      services: resolved.desired.services.map((service) => service.name),
      message: `it would be installed empty while ${store}, which may have backups of it, cannot be read`,
      // The problem is no part of the message, because an acceptance must outlast a change of the error.
      cure: `make the store readable (${deps.redact(problem)}), and the controller tries again by itself`,
      acceptedBy: 'without-data',
    },
  ];
}

/** Whether a service would start on empty storage that is meant for data. A network share outlasts a host. */
async function lacksData(deps: Dependencies, evaluated: EvaluatedStack, uses: readonly Use[]): Promise<boolean> {
  const { desired } = evaluated.resolved;
  const storage = uses.filter((use) => !isSuppliedByGit(deps, evaluated, use));
  const usesImageVolume = ({ name, image }: DesiredService): boolean =>
    isServerImage(image) && !KEY_VALUE_STORES.test(getImageName(image)) && !storage.some((use) => use.service === name);
  if (desired.services.some(usesImageVolume)) return true;
  for (const use of storage) {
    const isShare = use.location.kind === 'volume' && use.location.share !== undefined;
    if (!isShare && !isExpendable(desired, use) && (await isEmpty(deps, evaluated, [use]))) return true;
  }
  return false;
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
  if (!deps.archives) return false;
  const { entries, isLocked = false } = await listArchives(deps, deps.archives);
  return isLocked || entries.some((entry) => entry.kind === 'archive' && entry.stack === stack);
}

/** Returns null if the work has not ended in time. */
async function readInTime<T>({ clock }: Dependencies, work: Promise<T>): Promise<T | null> {
  return (await waitAtMost(clock, STORE_TIMEOUT_MS, work)) ? work : null;
}

/**
 * An answer that comes too late serves the next attempt, so a large store is not given up on for good. Until it has
 * come, the store is not asked again, because each call to a disk that hangs occupies a thread.
 */
function listArchives({ clock }: Dependencies, archives: ArchiveBackend): Promise<Listing> {
  const last = LISTINGS.get(archives);
  if (last && clock.nowMs() < last.validUntilMs) return last.listing;
  const answer = readListing(archives).then((listing) => {
    cached.listing = Promise.resolve(listing);
    cached.hasFailed = listing.problem !== undefined;
    cached.validUntilMs = clock.nowMs() + (cached.hasFailed ? FAILURE_VALID_MS : LISTING_VALID_MS);
    return listing;
  });
  const cached: CachedListing = {
    listing: waitAtMost(clock, last?.hasFailed ? RETRY_TIMEOUT_MS : STORE_TIMEOUT_MS, answer).then((isInTime) =>
      isInTime ? answer : { entries: [], problem: 'it has not answered yet' },
    ),
    validUntilMs: Number.POSITIVE_INFINITY,
    hasFailed: false,
  };
  LISTINGS.set(archives, cached);
  return cached.listing;
}

async function readListing(archives: ArchiveBackend): Promise<Listing> {
  const isKeyWrong = ({ code }: { readonly code: string }): boolean => code === 'ARCHIVE_KEY_WRONG';
  try {
    const entries = await (archives.own ?? archives.store).list();
    const unread = listUnreadArchives(entries);
    const isLocked = entries.length > 0 && unread.filter(isKeyWrong).length === entries.length;
    return { entries, isLocked, problem: unread.find((entry) => !isKeyWrong(entry))?.why };
  } catch (error) {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    return isKeyWrong(fault) ? { entries: [], isLocked: true } : { entries: [], problem: fault.message };
  }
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
