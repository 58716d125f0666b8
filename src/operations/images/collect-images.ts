// Removes the images that Windlass brought to a node and that nothing needs any more. It never forces a removal.
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { asFault } from '../../core/fault.ts';
import { isSameReference } from '../../core/images/pins.ts';
import { formatImage } from '../../core/state/image-pin.ts';
import type { ObservedImage } from '../../core/state/observed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { deleteBuiltImage } from './built-images.ts';
import { listSwarmProjects, recordTaskImages, toFetchedKey } from './fetched-images.ts';
import { listArchivedImages, listDeclaredImages, listNeededImages } from './needed-images.ts';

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

export interface OldImage extends OwnImage {
  readonly tags: readonly string[];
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
  const report = (error: unknown): readonly never[] => {
    if (!signal.aborted) log(`cannot remove old images: ${deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    return [];
  };
  const remove = async ({
    id,
    tags,
    references: [name = 'a Swarm service'],
    builtFor,
    forget,
  }: OldImage): Promise<void> => {
    // The engine refuses to remove an image by ID while it has several tags, so remove the other tags first.
    for (const tag of tags.slice(1)) await deps.engine.removeImage(tag, signal);
    if (!(await deps.engine.removeImage(id, signal))) return;
    log(`removed the old image ${formatImage({ id, digest: null })} of ${deps.redact(name)}`, builtFor);
    forget();
  };
  for (const image of await listOldImages(ctx, deps.settings.removesPulledImages === true, signal).catch(report))
    if (!image.isArchived) await remove(image).catch(report);
}

/**
 * Lists the images that Windlass brought to the context's node and that nothing needs, except perhaps an archive. It
 * also deletes the records of images that are gone.
 */
export async function listOldImages(
  ctx: OperationContext,
  includesPulled: boolean,
  signal: AbortSignal,
): Promise<readonly OldImage[]> {
  const { deps } = ctx;
  // Read the records before observing, so that an image that arrives meanwhile does not look removed.
  const own = [...listBuilt(ctx), ...listFetched(deps)];
  const hasTasks = includesPulled && listSwarmProjects(deps).length > 0;
  if (own.length === 0 && !hasTasks) return [];
  const index = await ctx.observer.observe('known');
  if (hasTasks) recordTaskImages(deps, index);
  const present = own.flatMap((record) => {
    const image = findObservedImage(index, record.id);
    if (!image) record.forget();
    return image && (includesPulled || record.builtFor !== undefined) ? { record, image } : [];
  });
  const selectUnused = (declared: readonly string[]) => {
    const needed = new Set(
      [...declared, ...listNeededImages(deps, index)].map((name) => findObservedImage(index, name)),
    );
    return present.filter(
      ({ record, image }) => !needed.has(image) && !hasOtherTag(record, image) && !record.isAwaited(image),
    );
  };
  if (present.length === 0 || selectUnused([]).length === 0) return [];
  const archived = await listArchivedImages(deps, signal);
  // Check again, because a deploy may have started while a remote archive store was being read.
  return selectUnused(await listDeclaredImages(ctx)).map(({ record, image }) => ({
    ...record,
    tags: listTags(image),
    isArchived: [image.id, ...image.digests].some((name) => archived.has(name.replace(/^.*@/, ''))),
  }));
}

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
