// Builds images from a clean copy of the commit. The project folder also holds what services wrote, and what old
// containers still mount.

import { join } from 'node:path';
import { editModel } from '../../core/compose/edit-model.ts';
import { unescapeDollars } from '../../core/compose/project.ts';
import { orderBuilds } from '../../core/images/required-images.ts';
import { isWithin } from '../../core/paths.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired, DesiredService, Model } from '../../core/state/desired.ts';
import type { OperationContext } from '../context.ts';
import { withBlobReader } from '../source/blob-reader.ts';
import { filesToWrite, getProjectPath, getTreeDir, pathWithin, withoutOmittedFiles } from '../stack-paths.ts';
import { recordBuiltImages } from './built-images.ts';
import { findImages, keepImages } from './keep-images.ts';

interface BuildProject {
  readonly stack: LoadedStack;
  readonly desired: Desired;
  /** The Compose model. It must name the images as they are declared, not by the exact IDs or digests of a deploy. */
  readonly model: Model;
}

export async function buildServices(
  { deps, observer }: OperationContext,
  { stack, desired, model: declared }: BuildProject,
  services: readonly DesiredService[],
  ctx: { readonly signal: AbortSignal; note(line: string): void },
): Promise<void> {
  const { signal } = ctx;
  const { name } = stack;
  const files = filesToWrite(withoutOmittedFiles(stack, desired));
  const scratch = await deps.files.scratch();
  try {
    const directory = join(scratch.directory, 'tree');
    const projectDir = join(directory, getProjectPath(stack));
    await withBlobReader(deps.source, (reader) =>
      deps.files.materialize({ directory, files, before: {}, ...reader, signal }),
    );
    await deps.files.ensureFolder(projectDir);
    const model = relocateBuilds(declared, (path) => {
      const inTree = pathWithin(getTreeDir(deps.settings.stateDir, name), path);
      const plain = unescapeDollars(inTree ?? '');
      const isTracked = files.some((file) => isWithin(file.path, plain) || isWithin(plain, file.path));
      return inTree !== null && isTracked ? join(directory, inTree) : path;
    });
    // The images that are about to lose their tags may date from before a takeover or an upgrade.
    const replaced = findImages(
      await observer.observeStacks([desired], 'known'),
      services.map(({ image }) => image),
    );
    await keepImages(deps, replaced, signal);
    for (const group of orderBuilds(services)) {
      const images = group.map(({ image }) => image);
      ctx.note(`building ${images.join(', ')}`);
      await deps.engine.build({
        project: desired.project,
        projectDir,
        model,
        services: group.map((service) => service.name),
        signal,
        note: (line) => ctx.note(line),
      });
      recordBuiltImages(deps, name, images, await observer.observeStacks([desired], 'known'));
    }
  } finally {
    await scratch.dispose();
  }
}

const relocateBuilds = (model: Model, relocate: (path: string) => string): Model =>
  editModel(model, ({ services, secrets = {} }) => {
    for (const build of Object.values(services).flatMap(({ build }) => build ?? [])) {
      const others = build.additional_contexts ?? {};
      for (const key of ['context', 'dockerfile'] as const) if (build[key]) build[key] = relocate(build[key]);
      for (const [name, path] of Object.entries(others)) others[name] = relocate(path);
    }
    for (const secret of Object.values(secrets)) if (secret.file) secret.file = relocate(secret.file);
  });
