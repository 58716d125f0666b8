// Finds the builds that came out the same as the images that their containers run.
import { listProjectContainers } from '../../core/diff/containers.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { isSameReference } from '../../core/images/pins.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { addAlias, getBuildScope } from '../../core/state/digest-alias.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/** An earlier build that is about to be replaced. */
interface RunningBuild {
  readonly service: DesiredService;
  readonly id: string;
  readonly digest: string;
  readonly content: string;
}

/** Reads the content digests of the built images that the services run now. */
export async function readRunningBuilds(
  { deps }: OperationContext,
  { name, resolved: { desired }, index, applied }: EvaluatedStack,
  services: readonly DesiredService[],
  signal: AbortSignal,
): Promise<readonly RunningBuild[]> {
  const aliases = deps.state.stack.digestAliases.get(name) ?? [];
  const containers = listProjectContainers(index, desired.project);
  const builds: RunningBuild[] = [];
  for (const service of services) {
    const users = desired.services.filter(({ image }) => isSameReference(image, service.image));
    const container = containers.find((candidate) => users.some((user) => user.name === candidate.service));
    const pin = applied?.images?.[service.name];
    const id = container?.imageId ?? pin?.id;
    if (id === undefined) continue;
    const digest = (findObservedImage(index, id) ?? container)?.labels[LABELS.build];
    if (digest === undefined || digest === service.build?.digest) continue;
    const content =
      (await deps.engine.digestImageContent(id, signal)) ??
      aliases.findLast(({ scope, alias }) => scope === getBuildScope(service.image) && alias === digest)?.imageContent;
    if (content) builds.push({ service, id, digest, content });
  }
  return builds;
}

/** Lets each build that changed nothing keep its earlier digest and image. Returns the names of those images. */
export async function keepUnchangedBuilds(
  { deps: { engine, state } }: OperationContext,
  stack: string,
  before: readonly RunningBuild[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const kept = new Set<string>();
  for (const {
    service: { image, build },
    id,
    digest,
    content,
  } of before) {
    if (!build || kept.has(image) || (await engine.digestImageContent(image, signal)) !== content) continue;
    const alias = { scope: getBuildScope(image), digest: build.digest, alias: digest, imageContent: content };
    state.stack.digestAliases.put(stack, addAlias(state.stack.digestAliases.get(stack) ?? [], alias));
    if ((await engine.digestImageContent(id, signal)) !== null) await engine.tagImage(id, image, signal);
    kept.add(image);
  }
  return [...kept];
}
