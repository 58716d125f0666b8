// Evaluates and deploys one stack for a restore, its first boot or its rollback.

import { MANIFEST_VERSION } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchivedImages } from '../../core/images/archived-images.ts';
import type { Applied, Attempt } from '../../core/state/applied.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { canonicalJson } from '../../engine/digest.ts';
import { attempts, type RestoreSteps } from '../../state/attempts.ts';
import type { SyntheticCommit } from '../../state/records/synthetic-commit.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import { listExcusableOneShots } from '../archive/unfinished-deploy.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { deploy } from '../deploy/deploy.ts';
import type { StoppedClients } from '../deploy/deploy-run.ts';
import { getAttemptTarget } from '../images/stack-images.ts';
import { NO_OUTGOING_STACKS, type OutgoingStacks } from '../reconcile/port-and-name-conflicts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { inheritPastSecrets } from '../resolve/past-secrets.ts';
import { checkModel } from '../runtime/compose/check-model.ts';

const REFUSED_MODEL_CURE =
  'the archive is intact, but Compose refuses the project: restore another archive, or use the version of Compose that ran this one';

/**
 * Reads which images the archive records for its services. If the request asked for the current images, it returns
 * only the deployed ones that take the place of a lost tag, or undefined.
 */
export async function loadArchivedImages(
  ctx: OperationContext,
  synthetic: SyntheticCommit,
  commit: string,
): Promise<ArchivedImages | undefined> {
  if (synthetic.images === 'current')
    return synthetic.keptImages && { images: synthetic.keptImages, version: MANIFEST_VERSION, hasOtherVars: false };
  const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, synthetic.archive);
  const { vars = {} } = (await ctx.reader.read(commit)).fleet.stacks.get(synthetic.stack) ?? {};
  const hasOtherVars = Object.entries(vars).some(([name, value]) => {
    const archived = manifest.vars[name];
    return !archived || (archived.kind === 'plain' && canonicalJson(archived.value) !== canonicalJson(value));
  });
  return {
    images: manifest.images,
    version: manifest.version,
    hasOtherVars,
    rebuildsLost: Boolean(synthetic.imitation),
  };
}

/** Evaluates a stack at a stored synthetic commit, with the images of its archive. Throws like `evaluateWithImages`. */
export async function evaluateForRestore(
  ctx: OperationContext,
  stack: string,
  commit: string,
): Promise<EvaluatedStack> {
  const synthetic = ctx.deps.state.archive.syntheticCommits.get(commit);
  if (!synthetic) return evaluateWithImages(ctx, stack, commit);
  const evaluated = await evaluateWithImages(ctx, stack, commit, await loadArchivedImages(ctx, synthetic, commit));
  const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, synthetic.archive);
  await inheritPastSecrets(ctx.deps, stack, manifest.stack);
  return { ...evaluated, excusableOneShots: listExcusableOneShots(ctx.deps, manifest, evaluated.resolved.desired) };
}

/** Without `archived`, a deployed service keeps its image. Throws a Fault if the stack cannot be deployed. */
export async function evaluateWithImages(
  parent: OperationContext,
  stack: string,
  commit: string,
  archived?: ArchivedImages,
  stopped: readonly Applied[] = [],
): Promise<EvaluatedStack> {
  const ctx = parent.forStack(stack);
  const snapshot = await ctx.reader.read(commit);
  const leaving: OutgoingStacks = { ...NO_OUTGOING_STACKS, quiesced: stopped };
  const [result] = await ctx.evaluator.evaluate(
    [stack],
    snapshot,
    await ctx.observer.observe([getProjectName(stack)]),
    leaving,
    undefined,
    { reusesBuilds: true, archived },
  );
  if (result?.kind === 'evaluated') return result;
  if (result?.kind === 'refused') throw result.fault;
  const [diagnostic] = result?.diagnostics ?? snapshot.fleet.diagnostics;
  throw new Fault(
    'ARCHIVE_INVALID',
    `cannot restore stack ${stack}: ${diagnostic?.summary ?? 'its declaration is unreadable'}`,
    {
      data: {
        stack,
        code: diagnostic?.code ?? '',
        detail: diagnostic?.detail ?? '',
        ...(diagnostic?.code === 'COMPOSE_INVALID' && { cure: REFUSED_MODEL_CURE }),
      },
    },
  );
}

/** Throws COMPOSE_INVALID if Compose would refuse to start the stack after the switch. */
export async function checkRestoredModel(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  signal: AbortSignal,
): Promise<void> {
  try {
    await checkModel(deps, evaluated, signal);
  } catch (error) {
    if (!(error instanceof Fault) || error.code !== 'COMPOSE_INVALID') throw error;
    const message = `cannot restore stack ${evaluated.name}, because Compose would not start it: ${deps.redact(error.message)}`;
    throw new Fault(error.code, message, { data: { stack: evaluated.name, cure: REFUSED_MODEL_CURE }, cause: error });
  }
}

/** Stores the attempt of a restore's deploy. A stored one of the same version and operation keeps its progress. */
export function beginRestoreAttempt(
  { store, clock }: Dependencies,
  evaluated: EvaluatedStack,
  operation: 'restore' | 'heal',
  steps: RestoreSteps = {},
): Attempt {
  return attempts(store, evaluated.name).beginRestore(getAttemptTarget(evaluated), operation, clock.nowMs(), steps);
}

/**
 * Deploys one stack with the hooks of `operation`, resuming a matching attempt. `undo` is the heal that starts the
 * previous version after a failed restore. Throws the deploy's Fault.
 */
export async function deployForRestore(
  parent: OperationContext,
  evaluated: EvaluatedStack,
  operation: 'restore' | 'heal' | 'undo',
  signal: AbortSignal,
  clients?: StoppedClients,
): Promise<EvaluatedStack> {
  const ctx = parent.forStack(evaluated.name);
  const { store } = ctx.deps;
  const attempt = beginRestoreAttempt(ctx.deps, evaluated, operation === 'undo' ? 'heal' : operation);
  const outcome = await deploy({
    ctx,
    stacks: [{ ...evaluated, attempt }],
    layers: [[evaluated.name]],
    trigger: 'restore',
    operation: 'restore',
    undoesRestore: operation === 'undo',
    signal,
    clients,
  });
  const fault = outcome.failures.get(evaluated.name);
  if (fault) {
    clients?.reportHeld();
    throw fault;
  }
  if (store.attempt(evaluated.name) !== null)
    throw new Fault('CANCELLED', `the deploy of ${evaluated.name} did not finish`);
  return ctx.evaluator.reevaluate(evaluated, await ctx.observer.observe([evaluated.resolved.desired.project]));
}
