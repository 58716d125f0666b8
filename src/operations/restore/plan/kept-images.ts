// With `images: current`, finds the services whose archived tag cannot be had, and that keep their deployed image.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { findObservedImage } from '../../../core/diff/observed-index.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { findBuildDigest } from '../../../core/images/pins.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import { readPlatform } from '../../../core/state/service-fields.ts';
import type { OperationContext } from '../../context.ts';
import { pullImage } from '../../images/fetched-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { assertSameMajors, listDeployedImages } from '../partial/compare-versions.ts';
import { PULL_TIMEOUT_MS } from './obtain-images.ts';

/**
 * Pulls the missing tags of deployed services, and returns the deployed images of those for which that fails. Throws
 * USAGE if a database would keep the image of another major version.
 */
export async function findKeptImages(
  ctx: OperationContext,
  { applied, resolved: { desired }, index, images }: EvaluatedStack,
  manifest: Manifest,
  signal: AbortSignal,
): Promise<Manifest['images']> {
  // Each node of a Swarm pulls for its own tasks, so this engine cannot tell which tags can be had.
  if (!applied || desired.swarm) return [];
  const kept: Manifest['images'] = [];
  for (const deployed of listDeployedImages(applied)) {
    const service = desired.services.find(({ name, replicas }) => name === deployed.service && replicas > 0);
    if (!service || deployed.imageId === null || images.pins[service.name]) continue;
    if (findBuildDigest(desired, service) !== undefined || findObservedImage(index, service.image)) continue;
    if (await isUnpullable(ctx, service, signal)) kept.push(deployed);
  }
  // A service with an unchanged tag keeps its image too. A dump fits any server that can replay it, but files do not.
  const dumped = (manifest.databases ?? []).map(({ service }) => service);
  const unchanged = Object.keys(images.pins).filter((service) => !dumped.includes(service));
  const services = [...kept.map(({ service }) => service), ...unchanged];
  await assertSameMajors(ctx, applied, manifest, services, 'load the archived image with `docker load`', signal);
  return kept;
}

async function isUnpullable(
  { deps }: OperationContext,
  service: DesiredService,
  signal: AbortSignal,
): Promise<boolean> {
  if (service.pullPolicy === 'never') return true;
  if (deps.settings.plansQuickly) return false;
  const limited = AbortSignal.any([signal, AbortSignal.timeout(PULL_TIMEOUT_MS)]);
  try {
    await pullImage(deps, service.image, limited, { platform: readPlatform(service) });
    return false;
  } catch (error) {
    if (limited.aborted || !(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
    return true;
  }
}
