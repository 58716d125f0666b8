// Runs `docker compose config` in a scratch copy of a stack's files, then rewrites, checks and labels the model.
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { overrideFor, type ProjectContext } from '../../core/render/desired.ts';
import { mountMistakes } from '../../core/render/mount-targets.ts';
import { enclose, portsOverride, withGeneration, withoutPorts } from '../../core/render/variant.ts';
import { describeComposeError, locateKey } from './compose-errors.ts';
import type { Declaration } from './declaration.ts';
import { FILE_BYTES, filesToWrite, projectPathOf } from './paths.ts';
import type { Resolution } from './resolution.ts';
import { MODEL_REWRITES } from './stages.ts';

/** Returns the final model, with the paths of the project folder and with secret references still as tokens. */
export async function buildModel(
  resolution: Resolution,
  declaration: Declaration,
  context: ProjectContext,
): Promise<string> {
  const scratch = await resolution.house.files.scratch();
  try {
    await fillScratch(resolution, scratch.directory);
    return await runCompose(resolution, declaration, context, scratch.directory);
  } catch (error) {
    if (error instanceof Fault && error.code === 'COMPOSE_INVALID')
      throw resolution.invalid(await describeComposeError(resolution, error, scratch.directory));
    throw error;
  } finally {
    await scratch.dispose();
  }
}

async function fillScratch({ house, stack, signal }: Resolution, scratchDir: string): Promise<void> {
  await house.files.materialize({
    directory: scratchDir,
    files: filesToWrite(stack),
    before: {},
    read: (oid) => house.source.blob(oid, FILE_BYTES),
    ...(signal ? { signal } : {}),
  });
  // An app without files of its own has no folder in the repository.
  await house.files.ensureFolder(join(scratchDir, projectPathOf(stack)));
}

async function runCompose(
  resolution: Resolution,
  declaration: Declaration,
  context: ProjectContext,
  scratchDir: string,
): Promise<string> {
  const { house, stack, variant, treeDir, signal } = resolution;
  const { layout } = stack;
  let input = {
    project: context.project,
    directory: join(scratchDir, projectPathOf(stack)),
    files: layout.kind === 'compose' ? layout.files.map((file) => join(scratchDir, file)) : [],
    ...(declaration.text === null ? {} : { text: declaration.text }),
    profiles: layout.kind === 'compose' ? layout.profiles : [],
    overrides: declaration.overrides,
    environment: declaration.environment,
    ...(signal ? { signal } : {}),
  };
  const unset = new Set<string>();
  let output = await house.runtime.resolve({ ...input, onUnset: (name) => unset.add(name) });
  if (unset.size > 0) resolution.desiredFields = { ...resolution.desiredFields, unset: [...unset].sort() };

  const stripped = variant.enclosed ? enclose(output, variant.enclosed, scratchDir) : withoutPorts(output, variant);
  if (stripped !== null) {
    const ports = portsOverride(output, variant);
    input = { ...input, files: [], text: stripped, overrides: ports === null ? [] : [ports] };
    output = await house.runtime.resolve(input);
  }

  const unlabeled = await rewriteModel(resolution, output.replaceAll(scratchDir, treeDir));
  await checkServices(resolution, unlabeled);
  const labels = overrideFor({ ...context, ...resolution.contextFields }, unlabeled);
  if (labels !== null) output = await house.runtime.resolve({ ...input, overrides: [...input.overrides, labels] });

  const labeled = output.replaceAll(scratchDir, treeDir);
  return rewriteModel(resolution, variant.generation ? withGeneration(labeled, variant.generation, treeDir) : labeled);
}

async function rewriteModel(resolution: Resolution, model: string): Promise<string> {
  let rewritten = model;
  for (const rewrite of MODEL_REWRITES) rewritten = await rewrite(resolution, rewritten);
  return rewritten;
}

async function checkServices(resolution: Resolution, model: string): Promise<void> {
  if (Object.keys((JSON.parse(model) as { services?: object }).services ?? {}).length === 0)
    throw resolution.invalid({
      code: 'COMPOSE_EMPTY',
      summary: 'no service is selected',
      detail: 'the Compose file declares no service, or all of them need a profile',
      help: 'declare a service, or set COMPOSE_PROFILES in the `.env` beside the Compose file',
    });
  const errors = await Promise.all(mountMistakes(model).map((finding) => locateKey(resolution, finding)));
  if (errors.length > 0) throw resolution.invalid(...errors);
}
