// Keeps a takeover from changing the images that run. A pulled image is kept. A built image is replaced only if the
// build of the commit equals it.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import { wasDeployed } from '../../core/images/adopted-images.ts';
import { findBuildDigest } from '../../core/images/pins.ts';
import { createHoldFault, type Stake } from '../../core/start-check/stake.ts';
import { formatImage } from '../../core/state/image-pin.ts';
import { LABELS } from '../../core/state/labels.ts';
import { dropAccepted } from '../accepted-stakes.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/** An image that another tool built, and that a build of the commit replaces. */
interface ForeignBuild {
  readonly service: string;
  readonly container: string;
  readonly reference: string;
  readonly id: string;
}

export function listForeignBuilds({
  resolved: { desired },
  index,
  applied,
  images,
  diff,
}: EvaluatedStack): readonly ForeignBuild[] {
  const recreated = new Set(diff.changes.flatMap(({ id, repair }) => (repair === 'recreate' ? id : [])));
  return listProjectContainers(index, desired.project).flatMap(({ id, service: name, workingDir, imageId }) => {
    if (!recreated.has(id) || workingDir === desired.projectDir || wasDeployed(applied, name) || images.pins[name])
      return [];
    const service = desired.services.find((other) => other.name === name);
    return service && findBuildDigest(desired, service)
      ? { service: name, container: id, reference: service.image, id: imageId }
      : [];
  });
}

export function addImageWarnings(evaluated: EvaluatedStack): EvaluatedStack {
  const { diff, images, applied } = evaluated;
  const kept = Object.entries(images.pins).filter(
    ([service, { id, adoptedTagId = id }]) => adoptedTagId !== id && !wasDeployed(applied, service),
  );
  const added = new Set([
    ...kept.map(
      ([service, { reference }]) =>
        `${service} keeps its running image, although ${reference} has moved; to update it later, commit a tag or digest`,
    ),
    ...listForeignBuilds(evaluated).map(
      ({ service }) => `${service} is built from the commit, and replaced only if the result equals its running image`,
    ),
  ]);
  return added.size === 0 ? evaluated : { ...evaluated, diff: { ...diff, warnings: [...diff.warnings, ...added] } };
}

const CLEANUP_TIMEOUT_MS = 30_000;

const getTemporaryTag = (id: string): string => `windlass-takeover:${formatImage({ id, digest: null })}`;

const toStake = (service: string, message: string, cure: string): Stake => ({
  code: 'DATA_NOT_ADOPTED',
  services: [service],
  message,
  cure,
  acceptedBy: 'accept-loss',
});

const toUncomparableStake = (service: string): Stake => ({
  ...toStake(
    service,
    `${service} cannot be compared with the commit, because the engine no longer has the image that it runs`,
    `run \`docker compose up --detach --build --force-recreate ${service}\` in the old checkout`,
  ),
  data: { service, reason: 'image-gone' },
});

const toDifferenceStake = (service: string): Stake =>
  toStake(
    service,
    `${service} would lose its image, because the build of the commit differs from what runs`,
    'commit the files and build arguments that it was built from',
  );

/** Runs `build`, and throws DATA_NOT_ADOPTED unless each result has the layers and settings of the image that it replaces. */
export async function buildAndCompare(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  build: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  const { engine, state } = deps;
  const { name } = evaluated;
  const assertAccepted = (stakes: readonly Stake[]): void => {
    const fault = createHoldFault(name, dropAccepted(deps, evaluated, stakes));
    if (fault) throw fault;
  };
  const builds: ForeignBuild[] = [];
  const contents = new Map<string, string>();
  try {
    for (const running of listForeignBuilds(evaluated)) {
      const isListed = findObservedImage(evaluated.index, running.id);
      const id = isListed ? running.id : ((await engine.findEqualImage(running.container, signal)) ?? running.id);
      const content = await engine.digestImageContent(id, signal);
      if (content === null) {
        assertAccepted([toUncomparableStake(running.service)]);
        continue;
      }
      // The clean-up may take a keep tag from an image that no container names, but it leaves this tag alone.
      await engine.tagImage(id, getTemporaryTag(id), signal);
      contents.set(id, content);
      builds.push({ ...running, id });
    }
    await build();
    const lost = new Set<string>();
    for (const { service, reference, id } of builds) {
      const content = await engine.digestImageContent(reference, signal);
      if (content === null)
        throw new Fault('IMAGE_MISSING', `image ${reference} was removed right after its build`, {
          data: { image: reference, service },
        });
      if (content !== contents.get(id)) lost.add(service);
    }
    assertAccepted([...lost].map(toDifferenceStake));
  } catch (error) {
    await handBack(deps, evaluated, builds);
    throw error;
  }
  // The temporary tag cannot be removed while it is the last one of a running image. Record the image as one that
  // Windlass built, so that the clean-up of old images removes it later.
  for (const id of contents.keys()) {
    const reference = getTemporaryTag(id);
    if (!(await engine.removeImage(reference, signal)))
      state.stack.builtImages.put(name, [...(state.stack.builtImages.get(name) ?? []), { id, reference }]);
  }
}

/**
 * Undoes a failed takeover, so that the project stays with its old tool: no prune may remove it, and that tool's next
 * `up` must not find the new build.
 */
async function handBack(
  { engine, state }: Dependencies,
  { name, index, resolved: { desired } }: EvaluatedStack,
  builds: readonly ForeignBuild[],
): Promise<void> {
  if (listProjectContainers(index, desired.project).every(({ workingDir }) => workingDir !== desired.projectDir))
    state.stack.installing.delete(name);
  // Do not use the deploy's signal, whose abort may be what ended the build.
  const signal = AbortSignal.timeout(CLEANUP_TIMEOUT_MS);
  for (const { id, reference } of builds) {
    const tagged = findObservedImage(index, reference);
    const isUsable = tagged && !tagged.labels[LABELS.build] && (await engine.digestImageContent(tagged.id, signal));
    await engine.tagImage(isUsable ? tagged.id : id, reference, signal);
    await engine.removeImage(getTemporaryTag(id), signal);
  }
}
