// Runs `docker compose config` in a scratch copy of a stack's files, then rewrites, checks and labels the model.

import { join, resolve } from 'node:path';
import { archivedHostPath } from '../../core/archive/sealed-path.ts';
import { type ComposeProject, parseProject } from '../../core/compose/project.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { withoutLogArchiving } from '../../core/databases/write-ahead-log.ts';
import { Fault } from '../../core/fault.ts';
import { replaceConstraints } from '../../core/render/constraints.ts';
import { aliasContainerNames } from '../../core/render/container-aliases.ts';
import { dropContainerNames } from '../../core/render/dropped-names.ts';
import { insertLabels } from '../../core/render/insert-labels.ts';
import { isolateProject } from '../../core/render/isolation.ts';
import { buildLabelOverride } from '../../core/render/label-override.ts';
import { checkMountTargets } from '../../core/render/mounts/mount-targets.ts';
import { keepServices } from '../../core/render/only-services.ts';
import { withPrivateData } from '../../core/render/private-data.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import { buildPortsOverride, withGeneration, withoutPorts } from '../../core/render/variant.ts';
import type { TracedValues } from '../../core/state/desired.ts';
import type { ResolveInput } from '../../ports/container-engine.ts';
import { checkNodeChoices } from '../overlay/node-choices.ts';
import { placeAbsoluteFiles } from './absolute-files.ts';
import { checkUsedPaths, refuseEscapingBuilds } from './check-paths.ts';
import { checkUnsetVariables, warnAboutIgnoredVars } from './check-variables.ts';
import { describeComposeError, locateKey } from './compose-errors.ts';
import type { Declaration } from './declaration.ts';
import { digestInputs } from './digests/input-digests.ts';
import { encloseModel } from './enclose.ts';
import { type ModelWithVariables, readFileVariables } from './file-variables.ts';
import { buildEnvFileOverride } from './inputs/literal-env-files.ts';
import { fillScratch, replaceScratch, type Scratch } from './inputs/scratch.ts';
import { type StagedInputs, stageInputs } from './inputs/stage-inputs.ts';
import { addStandIns } from './inputs/stand-ins.ts';
import { resolveUnlessRecent } from './recent-outputs.ts';
import { refuseHostAccess, refuseRemoteFiles } from './refuse-host-access.ts';
import { resolveWithRemoteFiles, warnAboutCacheMounts } from './remote-files.ts';
import type { Resolution } from './resolution.ts';
import { MODEL_REWRITES } from './stages.ts';
import { checkRuntimeKeys } from './swarm-stack.ts';
import { traceValues } from './trace-values.ts';

/** Returns the final model, with the paths of the project folder and with secret references still as tokens. */
export async function buildModel(
  resolution: Resolution,
  declaration: Declaration,
  context: ProjectContext,
): Promise<ModelWithVariables & { readonly values: TracedValues }> {
  warnAboutIgnoredVars(resolution, declaration.environment);
  const inputs = await stageInputs(resolution, declaration);
  refuseRemoteFiles(resolution, inputs);
  await checkNodeChoices(resolution);
  const staged = resolution.deps.settings.lacksHost
    ? await addStandIns(resolution, declaration, inputs)
    : { ...declaration, ...inputs };
  const folder = await resolution.deps.files.scratch();
  try {
    const scratch = await fillScratch(resolution, folder.directory);
    const labeled = await runCompose(resolution, staged, context, scratch).catch(async (error: unknown) => {
      if (!(error instanceof Fault && error.code === 'COMPOSE_INVALID')) throw error;
      throw resolution.invalid(await describeComposeError(resolution, error, scratch));
    });
    const values = traceValues(resolution, inputs, parseProject(labeled), context.salt);
    return { ...readFileVariables(labeled, staged), values };
  } finally {
    await folder.dispose();
  }
}

async function runCompose(
  resolution: Resolution,
  declaration: Declaration & StagedInputs,
  context: ProjectContext,
  scratch: Scratch,
): Promise<string> {
  const { stack, variant, treeDir, signal } = resolution;
  const { layout } = stack;
  const { literalEnvFiles } = declaration;
  let input: ResolveInput & Required<Pick<ResolveInput, 'overrides'>> = {
    project: context.project,
    directory: scratch.project,
    files: layout.kind === 'compose' ? layout.files.map((file) => join(scratch.tree, file)) : [],
    ...(declaration.envFiles ? { envFiles: declaration.envFiles.map((file) => join(scratch.tree, file)) } : {}),
    ...(declaration.text === null ? {} : { text: declaration.text }),
    profiles: declaration.profiles,
    overrides: [
      ...declaration.overrides,
      ...(literalEnvFiles.size > 0 ? [buildEnvFileOverride(literalEnvFiles, scratch.tree)] : []),
    ],
    environment: declaration.environment,
    sourceTexts: declaration.sourceTexts,
    ...(stack.runtime === 'swarm' ? { skipConsistency: true } : {}),
    ...(signal ? { signal } : {}),
  };
  const hasRemoteFiles = declaration.sourceTexts === undefined;
  const run = (input: ResolveInput): Promise<string> =>
    hasRemoteFiles && !input.isModel
      ? resolveWithRemoteFiles(resolution, context, scratch, input)
      : resolveUnlessRecent(resolution, context, scratch, input);
  const resolveFirst = () => run({ ...input, onUnset: (name) => resolution.unset.add(name) });
  let output = await resolveFirst().catch(async (error: unknown) => {
    // Compose may need a file that the copy of a large stack left out.
    if (error instanceof Fault && error.code === 'COMPOSE_INVALID' && (await scratch.complete())) return resolveFirst();
    throw error;
  });
  if (hasRemoteFiles) warnAboutCacheMounts(resolution, output);
  refuseEscapingBuilds(resolution, output, scratch);
  checkUnsetVariables(resolution, parseProject(replaceScratch(output, scratch, treeDir)), declaration.unsetMounts);

  const reduced = adaptServices(resolution, output);
  const unarchived =
    (variant.isolated ? withoutLogArchiving(reduced ?? output, listDatabases(stack)) : null) ?? reduced;
  const placed = placeAbsoluteFiles(resolution, unarchived ?? output, scratch) ?? unarchived;
  const relocated = variant.private ? withPrivateData(placed ?? output, variant.private, scratch.tree) : placed;
  if (variant.private?.paths?.length) {
    const paths = variant.private.paths.map((path) => {
      const inTree = archivedHostPath(path);
      return [path, resolve(treeDir, variant.generation?.folders[inTree] ?? inTree)] as const;
    });
    resolution.desiredFields = { ...resolution.desiredFields, privatePaths: Object.fromEntries(paths) };
  }
  if (variant.enclosed || variant.isolated) {
    // The restored folders stay where they were staged, and a job must find them there too.
    const staged = Object.entries(variant.generation?.folders ?? {}).map(([path, to]) => [
      join(treeDir, path),
      resolve(treeDir, to),
    ]);
    const privatePaths = { ...resolution.desiredFields.privatePaths, ...Object.fromEntries(staged) };
    resolution.desiredFields = { ...resolution.desiredFields, privatePaths };
  }
  const stripped = variant.enclosed
    ? await encloseModel(resolution, relocated ?? output, scratch, context.owners)
    : (withoutPorts(relocated ?? output, variant) ?? relocated);
  if (stripped !== null) {
    const ports = buildPortsOverride(output, variant);
    input = { ...input, files: [], text: stripped, isModel: true, overrides: ports === null ? [] : [ports] };
    output = await run(input);
  }

  const declared = replaceScratch(output, scratch, treeDir);
  const unlabeled = await rewriteModel(resolution, declared);
  refuseHostAccess(resolution, context, declared);
  const project = parseProject(unlabeled);
  await checkServices(resolution, project);
  checkRuntimeKeys(resolution, unlabeled);
  const relocatedContext = { ...context, ...resolution.contextFields };
  await checkUsedPaths(resolution, relocatedContext, project);
  const inputs = await digestInputs(resolution, relocatedContext, unlabeled, declaration);
  resolution.contextFields = { ...resolution.contextFields, inputs };
  const labels = buildLabelOverride({ ...relocatedContext, inputs }, unlabeled);
  if (labels !== null)
    output = insertLabels(output, labels) ?? (await run({ ...input, overrides: [...input.overrides, labels] }));

  const labeled = replaceScratch(output, scratch, treeDir);
  return rewriteModel(resolution, variant.generation ? withGeneration(labeled, variant.generation, treeDir) : labeled);
}

/** Applies the variant's networks, constraints, names and choice of services. Returns null if it has none of them. */
function adaptServices({ stack, variant }: Resolution, model: string): string | null {
  const isSwarm = stack.runtime === 'swarm';
  const separated = variant.isolation ? isolateProject(model, variant.isolation, isSwarm) : null;
  const pinned =
    (variant.constraints ? replaceConstraints(separated ?? model, variant.constraints) : null) ?? separated;
  const aliased = (variant.only || variant.enclosed) && !isSwarm ? aliasContainerNames(pinned ?? model) : pinned;
  const unnamed = (variant.takenNames ? dropContainerNames(aliased ?? model, variant.takenNames) : null) ?? aliased;
  return variant.only ? keepServices(unnamed ?? model, variant.only) : unnamed;
}

async function rewriteModel(resolution: Resolution, model: string): Promise<string> {
  let rewritten = model;
  for (const rewrite of MODEL_REWRITES) rewritten = await rewrite(resolution, rewritten);
  return rewritten;
}

async function checkServices(resolution: Resolution, project: ComposeProject): Promise<void> {
  if (Object.keys(project.services).length === 0)
    throw resolution.invalid({
      code: 'COMPOSE_EMPTY',
      summary: 'no service is selected',
      detail: 'the Compose file declares no service, or all of them need a profile',
      help: 'declare a service, or set COMPOSE_PROFILES in the `.env` beside the Compose file',
    });
  const errors = await Promise.all(checkMountTargets(project).map((finding) => locateKey(resolution, finding)));
  for (const error of errors) resolution.block(error);
}
