// Builds a stack's images, and finds those that came out the same as the ones that its containers run.
import { join } from 'node:path';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { isSameReference } from '../../core/images/pins.ts';
import { orderBuilds } from '../../core/images/required-images.ts';
import { isWithin } from '../../core/paths.ts';
import type { ComposeJson } from '../../core/render/project-context.ts';
import type { DesiredService, Model } from '../../core/state/desired.ts';
import { addAlias, getBuildScope } from '../../core/state/digest-alias.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { OperationContext } from '../context.ts';
import { recordBuiltImages } from '../images/built-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { RunContext } from '../runtime/stack-runtime.ts';
import { withBlobReader } from '../source/blob-reader.ts';
import { filesToWrite, getProjectPath, getTreeDir, pathWithin } from '../stack-paths.ts';

/** Builds from a clean copy of the commit, because the project folder also holds what services wrote and old containers mount. */
export async function buildServices(
  { deps, observer }: OperationContext,
  { name, stack, resolved }: EvaluatedStack,
  services: readonly DesiredService[],
  ctx: RunContext,
): Promise<void> {
  const { signal } = ctx;
  const files = filesToWrite(stack);
  const scratch = await deps.files.scratch();
  try {
    const directory = join(scratch.directory, 'tree');
    const projectDir = join(directory, getProjectPath(stack));
    await withBlobReader(deps.source, (reader) =>
      deps.files.materialize({ directory, files, before: {}, ...reader, signal }),
    );
    await deps.files.ensureFolder(projectDir);
    const model = relocateBuilds(await (resolved.unpinned ?? resolved).model(signal), (path) => {
      const inTree = pathWithin(getTreeDir(deps.settings.stateDir, name), path);
      const plain = inTree?.replaceAll('$$', '$') ?? '';
      const isTracked = files.some((file) => isWithin(file.path, plain) || isWithin(plain, file.path));
      return inTree !== null && isTracked ? join(directory, inTree) : path;
    });
    for (const group of orderBuilds(services)) {
      const images = group.map(({ image }) => image);
      ctx.note(`building ${images.join(', ')}`);
      await deps.engine.build({
        project: resolved.desired.project,
        projectDir,
        model,
        services: group.map((service) => service.name),
        signal,
        note: (line) => ctx.note(line),
      });
      recordBuiltImages(deps, name, images, await observer.observe('known'));
    }
  } finally {
    await scratch.dispose();
  }
}

function relocateBuilds(model: Model, relocate: (path: string) => string): Model {
  const project: ComposeJson = JSON.parse(model.text);
  const relocateFields = (object: ComposeJson, keys: readonly string[]): void => {
    for (const key of keys) if (typeof object?.[key] === 'string') object[key] = relocate(object[key]);
  };
  for (const { build } of Object.values<ComposeJson>(project.services)) {
    relocateFields(build, ['context', 'dockerfile']);
    relocateFields(build?.additional_contexts, Object.keys(build?.additional_contexts ?? {}));
  }
  for (const secret of Object.values(project.secrets ?? {})) relocateFields(secret, ['file']);
  return { ...model, text: JSON.stringify(project) };
}

/** An earlier build that is about to be replaced. */
interface RunningBuild {
  readonly service: DesiredService;
  readonly id: string;
  readonly digest: string;
  readonly content: string;
}

/** Call this before the build, because the containerd store deletes an image that loses its tag. */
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
