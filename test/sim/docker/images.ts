// The simulated registry and builder, and the removal of images.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { Fault } from '../../../src/core/fault.ts';
import { getRepository } from '../../../src/core/images/pins.ts';
import { computeSimImageId, type SimWorld } from './world.ts';

const toDigest = (world: SimWorld, id: string): string =>
  world.hasContainerdStore ? id : computeSimImageId('manifest', id);

export function readSimDigest(world: SimWorld, image: string): string {
  const id =
    world.registry.get(image) ?? [...world.published].find((known) => image.endsWith(`@${toDigest(world, known)}`));
  if (id === undefined)
    throw new Fault('IMAGE_PULL_FAILED', `cannot check ${image}: manifest unknown`, {
      data: { image, isUnknown: true },
    });
  return toDigest(world, id);
}

export function pullSimImage(world: SimWorld, image: string): void {
  const { engine, registry, published } = world;
  const tagged = registry.get(image);
  const id = tagged ?? [...published].find((candidate) => image.endsWith(`@${toDigest(world, candidate)}`));
  if (id === undefined) throw new Fault('IMAGE_MISSING', `cannot pull ${image}: manifest unknown`, { data: { image } });
  if (engine.imageId(image) === id) return;
  const digests = [`${getRepository(image)}@${toDigest(world, id)}`];
  engine.addImage({ labels: {}, behaviour: null, ...engine.images.get(id), id, digests }, tagged ? image : null);
}

export interface SimBuild {
  readonly context: string;
  readonly dockerfile?: string;
  readonly args?: Record<string, string>;
  readonly labels?: Record<string, string>;
}

/** An image contains its instructions, the images that they name, and the whole context unless nothing is copied. */
export function buildSimImage(
  world: SimWorld,
  reference: string,
  { context, dockerfile, args, labels }: SimBuild,
): void {
  const path = resolve(context, dockerfile ?? 'Dockerfile');
  const instructions = existsSync(path) ? readFileSync(path, 'utf8').replace(/^#.*\n/gm, '') : 'COPY . /';
  const bases = [...instructions.matchAll(/^FROM (\S+)/gm)].map(([, base = '']) =>
    world.builtContents.get(world.engine.imageId(base) ?? ''),
  );
  const isCopied = instructions.includes('COPY') && existsSync(context);
  const files = (isCopied ? readdirSync(context, { recursive: true, withFileTypes: true }) : [])
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort()
    .map((file) => [relative(context, file), readFileSync(file, 'utf8')]);
  const content = JSON.stringify([instructions, bases, files, args]);
  const version = JSON.stringify([content, labels]);
  const { engine } = world;
  const replaced = engine.imageId(reference);
  world.builtContents.set(world.addImage(reference, { version, labels: labels ?? {} }), content);
  if (world.hasContainerdStore && replaced && ![...engine.tags.values()].includes(replaced))
    engine.images.delete(replaced);
}

/** Like the engine, it takes a tag or an ID, and removes an image together with its last tag. */
export function removeSimImage({ engine }: SimWorld, name: string): boolean {
  const id = engine.tags.get(name) ?? name;
  const tags = [...engine.tags].filter(([, target]) => target === id);
  if (name !== id && tags.length > 1) {
    engine.untag(name);
    return true;
  }
  if (tags.length > 1 || [...engine.containers.values()].some(({ spec }) => spec.imageId === id)) return false;
  for (const [tag] of tags) engine.untag(tag);
  engine.images.delete(id);
  return true;
}
