// Makes a Compose model name the exact images that were selected for its services (the pins), so that no container or
// job gets the image of a tag that has moved.

import { awaitAll } from '../../core/async/concurrency.ts';
import { editModel } from '../../core/compose/edit-model.ts';
import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { namePinnedImage } from '../../core/images/pins.ts';
import { selectImages } from '../../core/images/select-images.ts';
import type { Model } from '../../core/state/desired.ts';
import type { ImagePins } from '../../core/state/image-pin.ts';
import { EMPTY_ENGINE } from '../../core/state/observed.ts';
import { selectSwarmImages } from '../../core/swarm/images.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EngineObserver } from '../nodes/engine-observer.ts';
import type { Resolved } from '../resolve/resolved.ts';

/** Replaces each service's tag with the exact image selected for it, unless the tag still points to that image. */
function pinModel(model: Model, pins: ImagePins, index: ObservedIndex): Model {
  const renamed = Object.entries(pins)
    .map(([service, pin]) => ({
      service,
      pin,
      name: model.swarm ? (pin.digest ?? pin.reference) : namePinnedImage(index, pin),
    }))
    .filter(({ pin, name }) => name !== pin.reference);
  if (renamed.length === 0) return model;
  return editModel(model, ({ services }) => {
    for (const { service, name } of renamed) {
      const definition = services[service] ?? {};
      // Compose writes the service's image into each `pre_start` hook that names none.
      for (const hook of definition.pre_start ?? []) if (hook.image === definition.image) hook.image = name;
      definition.image = name;
    }
  });
}

/** Asks for each tag, because the engine takes longer to list its images the more it has. */
async function areTagsInPlace(pins: ImagePins, engine: ContainerEngine, signal?: AbortSignal): Promise<boolean> {
  const byReference = [...Map.groupBy(Object.values(pins), ({ reference }) => reference)];
  const answers = byReference.map(async ([reference, group]) => {
    const current = await engine.findImageId(reference, signal);
    return group.every(({ id }) => id === current);
  });
  return (await awaitAll(answers)).every(Boolean);
}

/**
 * Returns `resolved` with a model that names the exact images in `pins`. The tags are compared each time the model is
 * used, because they can move while a deploy pulls or runs its hooks.
 */
export function pinResolved(resolved: Resolved, pins: ImagePins, engine: ContainerEngine): Resolved {
  const unpinned = resolved.unpinned ?? resolved;
  return {
    ...unpinned,
    unpinned,
    async model(signal) {
      const model = await unpinned.model(signal);
      if (Object.keys(pins).length === 0) return model;
      // A Swarm stack names its images by digest, and its node's own engine may be down.
      if (model.swarm) return pinModel(model, pins, indexObserved(EMPTY_ENGINE));
      if (await areTagsInPlace(pins, engine, signal)) return model;
      return pinModel(model, pins, indexObserved({ ...EMPTY_ENGINE, images: await engine.observeImages(signal) }));
    },
  };
}

/** Loads the model with the deployed images, unless an evaluation has already selected its images. */
export async function loadPinnedModel(
  { deps, observer }: { readonly deps: Dependencies; readonly observer: EngineObserver },
  source: Pick<Resolved, 'desired' | 'unpinned'> & { model(signal: AbortSignal): Promise<Model> },
  signal: AbortSignal,
): Promise<Model> {
  const model = await source.model(signal);
  const { desired } = source;
  const applied = deps.store.applied(desired.stack);
  if (source.unpinned || !applied) return model;
  const index = await observer.observeFor({ runtime: desired.swarm ? 'swarm' : 'compose' });
  const { pins } = (desired.swarm ? selectSwarmImages : selectImages)({
    desired,
    index,
    applied,
    attempt: null,
    registry: {},
    rejected: [],
  });
  // A hook that is resumed after a crash belongs to the unfinished update.
  const attempt = deps.store.attempt(desired.stack);

  const begun = attempt?.digest === desired.digest ? attempt.imageUpdates : {};
  return pinModel(model, { ...pins, ...begun }, index);
}
