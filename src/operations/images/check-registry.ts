// Checks the registry for moved tags, on a stack's schedule or on request. It only stores what it finds, and a normal
// deploy does the rest.

import { findObservedImage, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { asFault, type Fault } from '../../core/fault.ts';
import { getRepository, isSameReference, readAppliedImages } from '../../core/images/pins.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import type { ImagePin, RegistryUpdate } from '../../core/state/image-pin.ts';
import { readPlatform } from '../../core/state/service-fields.ts';
import { isDue } from '../../core/status/schedule.ts';
import { hasElapsed } from '../../core/status/stored-times.ts';
import { createDigestPin } from '../../core/swarm/images.ts';
import type { OperationContext } from '../context.ts';
import { findSameContent } from './equal-images.ts';
import { pullImage } from './fetched-images.ts';
import { isFromRegistry } from './pulled-images.ts';

/** The delay before a failed check is repeated. The next scheduled time may be a week away. */
const RETRY_MS = 15 * 60_000;
const PULL_DEADLINE_MS = 30 * 60_000;

export interface ImageCheckResult {
  /** The updates that no earlier check found. */
  readonly found: readonly { readonly from: ImagePin; readonly to: ImagePin }[];
  /** The errors of the images that the previous check could still read. */
  readonly newFailures: ReadonlyMap<string, Fault>;
  /** The deployed images that their registry lacks, unless the previous check found that too. */
  readonly newUnfollowed: readonly ImagePin[];
  readonly hasRecovered: boolean;
  /** The first error of this check, whether it is new or not. */
  readonly failure?: Fault | undefined;
}

/** The first check is due at the first scheduled time after the schedule was seen. */
export function isImageCheckDue({ deps }: OperationContext, { name, imageSchedule }: LoadedStack): boolean {
  const checks = deps.state.stack.imageChecks;
  const last = checks.get(name);
  const nowMs = deps.clock.nowMs();
  if (!imageSchedule || !deps.store.applied(name)) {
    const isRequested = Object.values(last?.updates ?? {}).some((update) => update.isRequested);
    if (last && (!isRequested || last.failing.length > 0)) checks.delete(name);
    return false;
  }
  if (!last) checks.put(name, { checkedAtMs: nowMs, updates: {}, failing: [] });
  if (!last) return false;
  return (
    isDue(imageSchedule, last.checkedAtMs, nowMs) ||
    (last.failing.length > 0 && hasElapsed(last.checkedAtMs, RETRY_MS, nowMs))
  );
}

/**
 * An image that did not come from its tag's repository must not be replaced by whatever has that name in a registry.
 */
const followsRegistry = (service: DesiredService, { digest }: ImagePin): boolean =>
  service.pullPolicy !== 'never' &&
  !service.image.includes('@') &&
  digest !== null &&
  getRepository(digest) === getRepository(service.image);

/** `digests` holds the registry's responses by node and image, so that stacks with the same image cause one request. */
// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: one pass fills four results, which any split must pass on
export async function checkRegistry(
  parent: OperationContext,
  declared: Pick<LoadedStack, 'name' | 'imageSchedule' | 'onlyNotifiesOfImages'>,
  digests: Map<string, Promise<string>>,
  signal: AbortSignal,
  { isRequested = false }: { readonly isRequested?: boolean } = {},
): Promise<ImageCheckResult> {
  const stack = declared.name;
  const ctx = parent.forStack(stack);
  const { store, state, clock } = ctx.deps;
  const applied = store.applied(stack);
  const isSwarm = applied?.runtime === 'swarm';
  const last = state.stack.imageChecks.get(stack);
  const begun = store.attempt(stack)?.imageUpdates;
  const index = applied && (await ctx.observer.observeFor(applied));
  const deployed = applied && index ? readAppliedImages(applied, index) : {};
  const rejected = state.stack.rejectedImages.get(stack) ?? [];
  const updates: Record<string, RegistryUpdate> = {};
  const found: { from: ImagePin; to: ImagePin }[] = [];
  const failures = new Map<string, Fault>();
  const unfollowed = new Map<string, ImagePin>();
  const startedAtMs = clock.nowMs();
  // Between the scheduled times, only the images whose check failed are asked for again.
  const isRetry =
    !isRequested && last && declared.imageSchedule && !isDue(declared.imageSchedule, last.checkedAtMs, startedAtMs);
  const readDigest = (image: string): Promise<string> => {
    // `localhost:5000` is a different registry on each node.
    const key = `${ctx.node.name} ${image}`;
    const request = digests.get(key) ?? (isSwarm ? ctx.deps.swarm : ctx.deps.engine).readRegistryDigest(image, signal);
    digests.set(key, request);
    return request;
  };
  for (const service of applied?.desired.services ?? []) {
    const current = deployed[service.name];
    if (!current || !followsRegistry(service, current)) continue;
    const earlier = last?.updates[service.name];
    if (isRetry && !last.failing.includes(service.image)) {
      if (earlier) updates[service.name] = earlier;
      if (last.unfollowed?.includes(current.id)) unfollowed.set(current.id, current);
      continue;
    }
    try {
      // Skip an image that was built or loaded by hand. Swarm needs no such check, because a Swarm service has a digest
      // only if its registry named it.
      if (!isSwarm && !(await isFromRegistry(ctx.deps, stack, current, readDigest))) {
        unfollowed.set(current.id, current);
        continue;
      }
      const newest = await readDigest(service.image);
      const digest = `${getRepository(service.image)}@${newest}`;
      if (isSameReference(digest, current.digest ?? '')) continue;
      const known = [current.id, ...rejected, ...(earlier ? [earlier.pin.id] : [])];
      const pin =
        isSwarm && index
          ? await pinSwarmImage(ctx, index, service, newest, known, signal)
          : await pinPulledImage(ctx, service, digest, known, signal);
      if (pin.id === current.id) continue;
      const isKnown = earlier?.pin.id === pin.id && earlier.replaces === current.id;
      const follows = begun?.[service.name]?.id;
      updates[service.name] = {
        ...(isKnown ? earlier : { pin, replaces: current.id, foundAtMs: clock.nowMs() }),
        ...(follows !== undefined && follows !== pin.id && { follows }),
        ...(isRequested && !declared.onlyNotifiesOfImages && { isRequested }),
      };
      const isRejected = rejected.includes(pin.id);
      if (!isKnown && !isRejected && !found.some(({ to }) => to.id === pin.id)) found.push({ from: current, to: pin });
    } catch (error) {
      signal.throwIfAborted();
      const fault = asFault(error, 'IMAGE_PULL_FAILED');
      if (isEngineUnavailable(fault.code)) throw fault;
      failures.set(service.image, fault);
      if (earlier) updates[service.name] = earlier;
    }
  }
  // Do not overwrite the result of a manual check that ran meanwhile, which is newer.
  if (!isRequested && state.stack.imageChecks.get(stack)?.checkedAtMs !== last?.checkedAtMs)
    return { found: [], newFailures: new Map(), newUnfollowed: [], hasRecovered: false };
  const [failure] = failures.values();
  // Without a schedule, store no failure, because no later check would end its alert. The caller still gets the error.
  if (!declared.imageSchedule) failures.clear();
  state.stack.imageChecks.put(stack, {
    // A scheduled time that passes during a retry must still count.
    checkedAtMs: isRetry ? startedAtMs : clock.nowMs(),
    updates,
    failing: [...failures.keys()],
    ...(failures.size > 0
      ? { error: ctx.deps.redact([...failures.values()].map(({ message }) => message).join('; ')) }
      : {}),
    ...(unfollowed.size > 0 ? { unfollowed: [...unfollowed.keys()] } : {}),
  });
  const wasFailing = last?.failing ?? [];
  return {
    failure,
    found,
    newFailures: new Map([...failures].filter(([image]) => !wasFailing.includes(image))),
    newUnfollowed: [...unfollowed.values()].filter(({ id }) => isRequested || !last?.unfollowed?.includes(id)),
    hasRecovered: wasFailing.length > 0 && failures.size === 0,
  };
}

/** A rebuild for another platform gets the ID of the known image that it equals, as it does in the classic store. */
async function pinPulledImage(
  ctx: OperationContext,
  service: DesiredService,
  digest: string,
  knownIds: readonly string[],
  signal: AbortSignal,
): Promise<ImagePin> {
  const pin = await pullByDigest(ctx, service, digest, signal);
  return { ...pin, id: (await findSameContent(ctx.deps, pin.id, knownIds, readPlatform(service))) ?? pin.id };
}

/**
 * The nodes of a Swarm pull for themselves. The manager's engine can still recognise a rebuild for another platform,
 * if it has an image to compare with and all nodes have its platform. The pin then keeps the known digest.
 */
async function pinSwarmImage(
  ctx: OperationContext,
  index: ObservedIndex,
  service: DesiredService,
  newest: string,
  knownDigests: readonly string[],
  signal: AbortSignal,
): Promise<ImagePin> {
  const toReference = (digest: string): string => `${getRepository(service.image)}@${digest}`;
  const platforms = new Set(
    index.observed.swarm?.nodes.map(({ Description }) => JSON.stringify(Description?.Platform)),
  );
  const findId = (digest: string) => findObservedImage(index, toReference(digest))?.id;
  const localIds = knownDigests.flatMap((digest) => findId(digest) ?? []);
  if (platforms.size > 1 || localIds.length === 0 || knownDigests.includes(newest))
    return createDigestPin(service.image, newest);
  const { id } = await pinPulledImage(ctx, service, toReference(newest), localIds, signal);
  return createDigestPin(service.image, knownDigests.find((digest) => findId(digest) === id) ?? newest);
}

/** A pull by digest moves no tag, so nothing else on the engine is affected before the update is deployed. */
async function pullByDigest(
  { deps, observer }: OperationContext,
  service: DesiredService,
  digest: string,
  signal: AbortSignal,
): Promise<ImagePin> {
  let index = await observer.observe('known');
  if (!findObservedImage(index, digest)) {
    const deadline = AbortSignal.any([signal, AbortSignal.timeout(PULL_DEADLINE_MS)]);
    await pullImage(deps, digest, deadline, { platform: readPlatform(service), tag: service.image });
    index = await observer.observe('known');
  }
  const image = findObservedImage(index, digest);
  if (!image) throw new Error(`the engine does not list ${digest} after pulling it`);
  const staleTagId = findObservedImage(index, service.image)?.id ?? '';
  return { reference: service.image, id: image.id, digest, staleTagId };
}
