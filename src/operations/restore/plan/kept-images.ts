// With `images: current`, finds the deployed image for a tag that cannot be had, and the tag's image for a deployed one that is lost.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { findObservedImage } from '../../../core/diff/observed-index.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { createPin, findBuildDigest, findPinnedImage } from '../../../core/images/pins.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import { readPlatform } from '../../../core/state/service-fields.ts';
import type { OperationContext } from '../../context.ts';
import { pullImage } from '../../images/fetched-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { assertSameMajors, listDeployedImages } from '../partial/compare-versions.ts';
import { PULL_TIMEOUT_MS } from './obtain-images.ts';

/**
 * Pulls the missing images of deployed services, and returns the images that take the place of those for which that
 * fails. Throws USAGE if a database would keep the image of another major version.
 */
export async function findKeptImages(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  manifest: Manifest,
  signal: AbortSignal,
): Promise<Manifest['images']> {
  const { applied, index, images } = evaluated;
  const { desired } = evaluated.resolved;
  // Each node of a Swarm pulls for its own tasks, so this engine cannot tell which tags can be had.
  if (!applied || desired.swarm) return [];
  const kept: Manifest['images'] = [];
  for (const deployed of listDeployedImages(applied)) {
    const service = desired.services.find(({ name, replicas }) => name === deployed.service && replicas > 0);
    if (!service || deployed.imageId === null || images.pins[service.name]) continue;
    if (findBuildDigest(desired, service) !== undefined || findObservedImage(index, service.image)) continue;
    if (await isUnpullable(ctx, service, service.image, signal)) kept.push(deployed);
  }
  // A service with an unchanged tag keeps its image too. A dump fits any server that can replay it, but files do not.
  const dumped = (manifest.databases ?? []).map(({ service }) => service);
  const unchanged = Object.keys(images.pins).filter((service) => !dumped.includes(service));
  const services = [...kept.map(({ service }) => service), ...unchanged];
  await assertSameMajors(ctx, applied, manifest, services, 'load the archived image with `docker load`', signal);
  return [...kept, ...(await replaceLostImages(ctx, evaluated, signal))];
}

/** Returns what the tag points to now, for each service whose deployed image is gone and cannot be pulled. */
async function replaceLostImages(
  ctx: OperationContext,
  { resolved: { desired }, index, images }: EvaluatedStack,
  signal: AbortSignal,
): Promise<Manifest['images']> {
  const replacements: Manifest['images'] = [];
  for (const service of desired.services) {
    const pin = images.pins[service.name];
    const tagged = findObservedImage(index, service.image);
    if (!pin || !tagged || pin.build !== undefined || findPinnedImage(index, pin)) continue;
    if (pin.digest !== null && !(await isUnpullable(ctx, service, pin.digest, signal))) continue;
    const { id, digest } = createPin(desired, service, tagged.id, index);
    replacements.push({ service: service.name, reference: service.image, imageId: id, digest });
  }
  return replacements;
}

async function isUnpullable(
  { deps }: OperationContext,
  service: DesiredService,
  image: string,
  signal: AbortSignal,
): Promise<boolean> {
  if (service.pullPolicy === 'never') return true;
  if (deps.settings.plansQuickly) return false;
  const limited = AbortSignal.any([signal, AbortSignal.timeout(PULL_TIMEOUT_MS)]);
  try {
    await pullImage(deps, image, limited, { platform: readPlatform(service), tag: service.image });
    return false;
  } catch (error) {
    if (limited.aborted || !(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
    return true;
  }
}
