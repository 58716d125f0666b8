// The images of a takeover: a pulled one is kept, and a built one must come out of the commit as it runs.
import { listProjectContainers } from '../../core/diff/containers.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { Fault } from '../../core/fault.ts';
import { wasDeployed } from '../../core/images/adopted-images.ts';
import { findBuildDigest } from '../../core/images/pins.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/** An image that another tool built, and that a build of the commit replaces. */
interface ForeignBuild {
  readonly service: string;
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
    return service && findBuildDigest(desired, service) ? { service: name, reference: service.image, id: imageId } : [];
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

/** Runs `build`, and throws DATA_NOT_ADOPTED unless each result has the layers and settings of the image that it replaces. */
export async function buildAndCompare(
  { engine }: Dependencies,
  evaluated: EvaluatedStack,
  build: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  const { name, index } = evaluated;
  const builds = listForeignBuilds(evaluated);
  // The containerd store deletes an image that loses its tag, so it is read first.
  const contents = await Promise.all(builds.map(({ id }) => engine.digestImageContent(id, signal)));
  await build();
  const lost = new Set<string>();
  for (const [position, { service, reference }] of builds.entries())
    if (!contents[position] || contents[position] !== (await engine.digestImageContent(reference, signal)))
      lost.add(service);
  if (lost.size === 0) return;
  // The project stays with its old tool, whose next `up` must not find the new build.
  for (const { reference } of builds) {
    const tagged = findObservedImage(index, reference)?.id;
    if (tagged && (await engine.digestImageContent(tagged, signal))) await engine.tagImage(tagged, reference, signal);
  }
  const cure = `commit the files and build arguments that it was built from; if git is right, run \`windlass apply ${name} --accept-loss\``;
  throw new Fault(
    'DATA_NOT_ADOPTED',
    `${name} would lose the image of ${[...lost].join(', ')}: the build of the commit differs from what runs`,
    { data: { stack: name, cure } },
  );
}
