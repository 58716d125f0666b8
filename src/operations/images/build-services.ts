// Builds images from a clean copy of the commit. The project folder also holds what services wrote, and what old
// containers still mount.
import { join } from 'node:path';
import { orderBuilds } from '../../core/images/required-images.ts';
import { isWithin } from '../../core/paths.ts';
import type { ComposeJson } from '../../core/render/project-context.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired, DesiredService, Model } from '../../core/state/desired.ts';
import type { OperationContext } from '../context.ts';
import { withBlobReader } from '../source/blob-reader.ts';
import { filesToWrite, getProjectPath, getTreeDir, pathWithin, withoutOmittedFiles } from '../stack-paths.ts';
import { recordBuiltImages } from './built-images.ts';

interface BuildProject {
  readonly stack: LoadedStack;
  readonly desired: Desired;
  /** It must have the declared names of the images, not the pinned ones. */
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
      const plain = inTree?.replaceAll('$$', '$') ?? '';
      const isTracked = files.some((file) => isWithin(file.path, plain) || isWithin(plain, file.path));
      return inTree !== null && isTracked ? join(directory, inTree) : path;
    });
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
