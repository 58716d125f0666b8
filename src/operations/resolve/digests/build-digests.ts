// Digests everything that the build of a service reads, including the builds of the services that it is based on.

import { posix } from 'node:path';
import type { ComposeBuild, ComposeProject } from '../../../core/compose/project.ts';
import { isSameReference } from '../../../core/images/pins.ts';
import { digestContent, digestParts } from '../../../core/render/content-digests.ts';
import { getImageName } from '../../../core/render/desired.ts';
import { listDockerfileImages } from '../../../core/render/dockerfile.ts';
import type { RevisionFiles } from './revision-files.ts';

export interface BuildDigest {
  readonly image: string;
  readonly digest: string;
  /** The digest that releases up to 1b478c4c computed. It is the same unless they misjudged an input of this build. */
  readonly former: string;
  readonly bases: readonly string[];
}

/** Identifies the values behind a build's secret references and variables. Null if it has none. */
export type DigestSecrets = (build: ComposeBuild) => Promise<string | null>;

/** Returns the digests by service. */
export async function digestBuilds(
  files: RevisionFiles,
  model: ComposeProject,
  digestSecrets: DigestSecrets,
): Promise<ReadonlyMap<string, BuildDigest>> {
  const { context } = files;
  const images = new Map<string, string>();
  for (const [name, service] of Object.entries(model.services))
    if (service.build) images.set(name, getImageName(context.project, name, service));
  const digests = new Map<string, BuildDigest>();
  const started = new Set<string>();

  async function visit(name: string): Promise<void> {
    const image = images.get(name);
    const { build, platform } = model.services[name] ?? {};
    if (!build || image === undefined || started.has(name)) return;
    started.add(name);
    const { labels, ...definition } = build;
    const additional = Object.values(build.additional_contexts ?? {}).map(String);
    const dockerfile = build.context.startsWith('/')
      ? posix.resolve(build.context, build.dockerfile ?? 'Dockerfile')
      : undefined;

    const candidates = await findBases(files, build, dockerfile, images);
    for (const base of candidates) await visit(base);
    // A build that is still being visited would close a cycle, which can only use the image of an earlier build.
    const bases = candidates.filter((base) => digests.has(base) && images.get(base) !== image);

    const main = await files.digestContext(build.context, dockerfile);
    const contexts = [main.digest];
    for (const path of additional) contexts.push((await files.digestContext(path)).digest);
    const hasOwnDockerfile = dockerfile !== undefined && !main.includes(await files.locate(dockerfile));
    const others = [
      hasOwnDockerfile ? await files.digest(dockerfile) : null,
      labels && JSON.stringify(labels),
      platform,
      await digestSecrets(build),
      ...bases.map((base) => digests.get(base)?.digest),
    ];
    for (const { source } of build.secrets ?? []) others.push(await files.digest(model.secrets?.[source]?.file ?? ''));

    const unfiltered = [build.context, ...additional].map((path) => digestContent(context, path) ?? '');
    digests.set(name, {
      image,
      digest: digestParts(...contexts, JSON.stringify(definition), ...others.flatMap((part) => part || [])),
      former: digestParts(...unfiltered, JSON.stringify(definition)),
      bases,
    });
  }

  for (const name of images.keys()) await visit(name);
  return digests;
}

/** Finds the services that a build names as a context, or whose images it uses. `images` holds those of all builds. */
async function findBases(
  files: RevisionFiles,
  build: ComposeBuild,
  dockerfile: string | undefined,
  images: ReadonlyMap<string, string>,
): Promise<string[]> {
  if (images.size < 2) return [];
  const named: Readonly<Record<string, string>> = build.additional_contexts ?? {};
  const text = build.dockerfile_inline?.replaceAll('$$', '$') ?? (await files.readText(dockerfile ?? '')) ?? '';
  const contexts = Object.values(named);
  const references = [
    ...listDockerfileImages(text, build.args ?? {}).filter((name) => !Object.hasOwn(named, name)),
    ...contexts.flatMap((context) => /^docker-image:\/\/(.+)/.exec(context)?.[1] ?? []),
  ];
  return [...images]
    .filter(
      ([name, image]) =>
        contexts.includes(`service:${name}`) || references.some((reference) => isSameReference(reference, image)),
    )
    .map(([name]) => name);
}
