// Records the images that Windlass brings to a node, because only those may be cleaned up later. An image that was
// already there belongs to somebody else, and is never recorded.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { isSameReference } from '../../core/images/pins.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { NAMESPACE_LABEL } from '../../core/swarm/objects.ts';
import { listInventory } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import { keepImages } from './keep-images.ts';

export const toFetchedKey = ({ node = LOCAL_NODE }: Dependencies, id: string): string => `${node}/${id}`;

interface PullOptions {
  readonly platform?: string | undefined;
  readonly note?: (line: string) => void;
  /** The tag that an image which is pulled by digest may get later. */
  readonly tag?: string;
}

/** Pulls an image and records that Windlass brought it. Use this instead of `engine.pull`, with the node's `deps`. */
export const pullImage = (
  deps: Dependencies,
  image: string,
  signal: AbortSignal,
  { platform, note, tag = image }: PullOptions = {},
): Promise<void> =>
  fetchImage(deps, { name: image, tag }, signal, () => deps.engine.pull(image, signal, platform, note));

/**
 * Runs `transfer`, which brings the image `name` (a reference or an ID) to the node, and records the image. After a
 * crash during `transfer`, the image is not recorded and so is never removed.
 */
export async function fetchImage(
  deps: Dependencies,
  { name, tag }: { readonly name: string; readonly tag: string },
  signal: AbortSignal,
  transfer: () => Promise<void>,
): Promise<void> {
  const { engine, state, clock } = deps;
  const before = await engine.observeImages(signal);
  const replaced = before.filter(({ tags }) => tags.some((known) => isSameReference(known, name)));
  await keepImages(deps, replaced, signal);
  await transfer();
  const image = (await engine.observeImages(signal)).find(
    ({ id, tags, digests }) => id === name || [...tags, ...digests].some((known) => isSameReference(known, name)),
  );
  if (!image) return;
  const key = toFetchedKey(deps, image.id);
  const recorded = state.controller.fetchedImages.get(key);
  if (!recorded && before.some(({ id }) => id === image.id)) return;
  const references = [...new Set([...(recorded?.references ?? []), tag])];
  state.controller.fetchedImages.put(key, { references, atMs: clock.nowMs() });
}

export const listSwarmProjects = (deps: Dependencies): readonly string[] =>
  listInventory(deps).flatMap(({ runtime, project }) => (runtime === 'swarm' ? project : []));

/**
 * Records the images that Swarm has pulled for the stacks' tasks. Swarm pulls by digest, so an image with a tag came in
 * some other way and is not recorded.
 */
export function recordTaskImages(deps: Dependencies, { observed, images }: ObservedIndex): void {
  const projects = new Set(listSwarmProjects(deps));
  const { fetchedImages } = deps.state.controller;
  for (const { labels, imageId } of observed.containers) {
    const image = projects.has(labels[NAMESPACE_LABEL] ?? '') ? images.get(imageId) : undefined;
    const key = toFetchedKey(deps, imageId);
    if (image?.digests.length && image.tags.every((tag) => tag.includes('@')) && !fetchedImages.get(key))
      fetchedImages.put(key, { references: [], atMs: deps.clock.nowMs() });
  }
}
