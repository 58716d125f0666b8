// The clean-up of a node's images. It gives the needed ones a keep tag, takes that tag from the others, and removes
// those of them that Windlass brought. It never forces a removal.
import { findObservedImage, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { asFault } from '../../core/fault.ts';
import { isAtRisk } from '../../core/images/keep-tags.ts';
import { isSameReference } from '../../core/images/pins.ts';
import { formatImage } from '../../core/state/image-pin.ts';
import type { ObservedImage } from '../../core/state/observed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listArchivedImages, readArchivedImages } from '../images/archive-needs.ts';
import { deleteBuiltImage } from '../images/built-images.ts';
import { listSwarmProjects, recordTaskImages, toFetchedKey } from '../images/fetched-images.ts';
import { dropKeepTag, findImages, findKeepTag, keepImages } from '../images/keep-images.ts';
import { listDeclaredImages, listNeededImages, listPinnedImages } from '../images/needed-images.ts';
import { releaseRestoredVersions } from './restored-versions.ts';
import { listRollbackImages } from './rollback-target.ts';

/**
 * How long an image that no deploy has used yet is kept, unless a deploy ends earlier. A rehearsal or the plan of a
 * request pulls images ahead of the deploy.
 */
const PULLED_AHEAD_MS = 24 * 3600_000;

interface OwnImage {
  readonly id: string;
  readonly references: readonly string[];
  /** The stack that built it. Absent for a pulled image. */
  readonly builtFor?: string;
  /** Whether work that has not ended may be about to use it. */
  isAwaited(image: ObservedImage): boolean;
  forget(): void;
}

export interface OldImage extends ObservedImage {
  /** Absent if the image is not Windlass's to remove, so that it only loses its keep tag. */
  readonly record: OwnImage | undefined;
  /** Whether an archive needs the image. It stays then, because its registry may no longer have it. */
  readonly isArchived: boolean;
}

/**
 * Removes the old images on the context's node. It never throws, because an image that is left over harms no stack. The
 * next call tries again.
 */
export async function removeUnusedImages(
  ctx: OperationContext,
  signal: AbortSignal,
  log: (message: string, stack?: string) => void,
): Promise<void> {
  const { deps } = ctx;
  const reportFailure =
    (action: string) =>
    (error: unknown): undefined => {
      if (!signal.aborted) log(`cannot ${action}: ${deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    };
  const report = reportFailure('remove old images');
  await releaseRestoredVersions(ctx).catch(reportFailure('release the archives of earlier restores'));
  const survey = await surveyImages(ctx, deps.settings.removesPulledImages === true).catch(report);
  if (!survey) return;
  for (const image of (await selectOldImages(ctx, survey, signal).catch(report)) ?? [])
    if (!image.isArchived) await releaseImage(deps, survey.index, image, signal, log).catch(report);
  await keepNeededImages(deps, survey.index, signal).catch(reportFailure('tag the images that must stay'));
}

/** Catches up on the images that an earlier release deployed, and on those whose tag has moved since their deploy. */
async function keepNeededImages(deps: Dependencies, index: ObservedIndex, signal: AbortSignal): Promise<void> {
  const archived = listArchivedImages(deps);
  const ofArchives = index.observed.images.filter((image) => isAmong(archived, image));
  await keepImages(deps, [...findImages(index, listPinnedImages(deps)), ...ofArchives], signal);
}

async function releaseImage(
  deps: Dependencies,
  index: ObservedIndex,
  image: OldImage,
  signal: AbortSignal,
  log: (message: string, stack?: string) => void,
): Promise<void> {
  const { id, record } = image;
  if (!record) return dropKeepTag(deps, index, image, signal);
  const keepTag = findKeepTag(deps, image);
  if (keepTag && !(await deps.engine.removeImage(keepTag, signal))) return;
  // The engine refuses to remove an image by ID while it has several tags, so remove the other tags first.
  for (const tag of listTags(image).slice(1)) await deps.engine.removeImage(tag, signal);
  if (!(await deps.engine.removeImage(id, signal))) return;
  const [name = 'a Swarm service'] = record.references;
  log(`removed the old image ${formatImage({ id, digest: null })} of ${deps.redact(name)}`, record.builtFor);
  record.forget();
}

/** Lists the images that Windlass brought to the context's node or keeps there, and that at most an archive needs. */
export async function listOldImages(ctx: OperationContext, signal: AbortSignal): Promise<readonly OldImage[]> {
  const survey = await surveyImages(ctx, true);
  const old = survey ? await selectOldImages(ctx, survey, signal) : [];
  return old.filter(({ record, isArchived }) => record || isArchived);
}

interface Survey {
  readonly index: ObservedIndex;
  /** The records of the images that Windlass may remove, by image ID. */
  readonly records: ReadonlyMap<string, readonly OwnImage[]>;
}

/** Observes the node, and deletes the records of images that are gone. Returns null if there is nothing to look after. */
async function surveyImages(ctx: OperationContext, includesPulled: boolean): Promise<Survey | null> {
  const { deps, observer } = ctx;
  // Read the records before observing, so that an image that arrives meanwhile does not look removed.
  const own = [...listBuilt(ctx), ...listFetched(deps)];
  const hasTasks = includesPulled && listSwarmProjects(deps).length > 0;
  if (own.length === 0 && !hasTasks && !(observer.latest && mayChangeKeepTags(deps, observer.latest))) return null;
  const index = await observer.observe('known');
  if (hasTasks) recordTaskImages(deps, index);
  for (const record of own) if (!findObservedImage(index, record.id)) record.forget();
  const removable = own.filter(({ builtFor }) => includesPulled || builtFor !== undefined);
  return { index, records: Map.groupBy(removable, ({ id }) => id) };
}

/** Spares an idle node a second observation at each resync. */
function mayChangeKeepTags(deps: Dependencies, index: ObservedIndex): boolean {
  const pinned = new Set(findImages(index, listPinnedImages(deps)));
  const archived = listArchivedImages(deps);
  return index.observed.images.some((image) => {
    const isNeeded = pinned.has(image) || isAmong(archived, image);
    return findKeepTag(deps, image) ? !isNeeded : isNeeded && isAtRisk(image);
  });
}

async function selectOldImages(
  ctx: OperationContext,
  survey: Survey,
  signal: AbortSignal,
): Promise<readonly OldImage[]> {
  const { deps } = ctx;
  const { index } = survey;
  const unused = selectUnused(deps, survey, []);
  const candidates = new Set(unused.flatMap(({ id, isArchived }) => (isArchived ? [] : id)));
  if (candidates.size === 0) return unused;
  const wanted = [
    ...(await listDeclaredImages(ctx)),
    ...(await listRollbackImages(ctx, (name) => candidates.has(findObservedImage(index, name)?.id ?? ''))),
  ];
  if (selectUnused(deps, survey, wanted).some(({ isArchived }) => !isArchived)) await readArchivedImages(deps, signal);
  // Check again, because a deploy may have started while a remote archive store was being read. An image whose need
  // has ended meanwhile waits for the next clean-up.
  return selectUnused(deps, survey, wanted).filter(({ id, isArchived }) => isArchived || candidates.has(id));
}

function selectUnused(deps: Dependencies, { index, records }: Survey, wanted: readonly string[]): readonly OldImage[] {
  const needed = new Set(findImages(index, [...wanted, ...listNeededImages(deps, index)]));
  const archived = listArchivedImages(deps);
  return index.observed.images.flatMap((image) => {
    if (needed.has(image)) return [];
    const keepTag = findKeepTag(deps, image);
    const isKeptByOthers = image.keepTags?.some((tag) => tag !== keepTag);
    const record = records
      .get(image.id)
      ?.find((own) => !isKeptByOthers && !hasOtherTag(own, image) && !own.isAwaited(image));
    return record || keepTag ? { ...image, record, isArchived: isAmong(archived, image) } : [];
  });
}

const isAmong = (idsAndDigests: ReadonlySet<string>, { id, digests }: ObservedImage): boolean =>
  [id, ...digests].some((name) => idsAndDigests.has(name.replace(/^.*@/, '')));

/** The containerd store may list a digest among the tags. */
const listTags = ({ tags }: ObservedImage): readonly string[] => tags.filter((tag) => !tag.includes('@'));

/** Whether the image has a tag that Windlass did not give it. Whoever added that tag wants to keep the image. */
const hasOtherTag = ({ references }: OwnImage, image: ObservedImage): boolean =>
  listTags(image).some((tag) => !references.some((reference) => isSameReference(tag, reference)));

function listBuilt({ deps, node }: OperationContext): readonly OwnImage[] {
  const { state, store } = deps;
  return [...state.stack.builtImages.entries()]
    .filter(([stack]) => getNodeName(stack) === node.name)
    .flatMap(([stack, images]) =>
      images.map(
        ({ id, reference }): OwnImage => ({
          id,
          references: [reference],
          builtFor: stack,
          // An image that still has its tag is only old once the stack is deployed without it.
          isAwaited: ({ tags }) => tags.length > 0 && (store.applied(stack) === null || store.attempt(stack) !== null),
          forget: () => deleteBuiltImage(deps, stack, id),
        }),
      ),
    );
}

function listFetched(deps: Dependencies): readonly OwnImage[] {
  const { state, store, clock } = deps;
  const { fetchedImages } = state.controller;
  const prefix = toFetchedKey(deps, '');
  const isAwaited = (pulledAtMs: number): boolean =>
    clock.nowMs() - pulledAtMs < PULLED_AHEAD_MS &&
    (state.archive.activeDrills.ids().length > 0 ||
      listUnfinishedRestores(deps).length > 0 ||
      store.allApplied().every(({ atMs }) => atMs < pulledAtMs));
  return [...fetchedImages.entries(prefix)].map(([key, { references, atMs }]) => ({
    id: key.slice(prefix.length),
    references,
    isAwaited: () => isAwaited(atMs),
    forget: () => fetchedImages.delete(key),
  }));
}
