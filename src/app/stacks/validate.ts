// Validates the documents and Compose files of the newest commit.

import { indexObserved } from '../../core/diff/observed-index.ts';
import { listUpdateWarnings } from '../../core/diff/update-config.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { warnAboutRootGrants } from '../../core/host-access/root-grants.ts';
import { plural } from '../../core/plural.ts';
import { checkRenderedHooks, withUnhookedJobs } from '../../core/render/hooks.ts';
import { type Diagnostic, sortDiagnosticsByPosition } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { refuseNegation } from '../../core/spec/negated-exclusions.ts';
import type { Desired } from '../../core/state/desired.ts';
import { EMPTY_ENGINE } from '../../core/state/observed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { validateBackupGlobs } from '../../operations/backup/data-locations.ts';
import type { OperationContext } from '../../operations/context.ts';
import { validateHookReferences } from '../../operations/hooks/validate-references.ts';
import { validateRestoreCalls } from '../../operations/hooks/validate-restore-calls.ts';
import { hasNodeOverlay } from '../../operations/overlay/setting.ts';
import { findDormantHold } from '../../operations/reconcile/dormant-stacks.ts';
import { findClaimConflicts, findInternalPortConflict } from '../../operations/reconcile/port-and-name-conflicts.ts';
import { tolerateHostInputs } from '../../operations/resolve/inputs/stand-ins.ts';
import { tolerateMissingKeys } from '../../operations/sops/decrypt.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import type { Call, Detailed } from '../call.ts';
import { fetchFleet } from '../source.ts';

/** An empty engine, for checks that use only the declarations. */
const NOTHING_OBSERVED = indexObserved(EMPTY_ENGINE);

const MAX_PATHS_SHOWN = 3;

export interface ValidationResult {
  readonly revision: string;
  readonly stacks: number;
  readonly worktree?: true;
  readonly ignoredUncommitted?: readonly string[];
  readonly diagnostics: readonly Diagnostic[];
  /** The errors that prevented a stack from being checked. */
  readonly faults: readonly Pick<Fault, 'code' | 'message' | 'help'>[];
}

/** `worktree` states that the source was opened with its uncommitted files. */
export async function validateFleet(
  ctx: OperationContext,
  { worktree }: { readonly worktree: boolean },
  call: Call,
): Promise<Detailed<ValidationResult, readonly Fault[]>> {
  // Warn first, so that the hint also appears in a repository that has no commit yet.
  const ignored = worktree ? [] : await warnAboutUncommitted(ctx, call);
  const { snapshot, diagnostics: found, faults } = await collectDiagnostics(ctx);
  const diagnostics = [...found, ...warnAboutHolds(ctx, snapshot)];
  return {
    result: {
      revision: snapshot.revision.commit,
      stacks: snapshot.fleet.stacks.size + snapshot.fleet.broken.size,
      ...(worktree ? { worktree } : {}),
      ...(ignored.length > 0 ? { ignoredUncommitted: ignored } : {}),
      diagnostics: sortDiagnosticsByPosition(diagnostics),
      faults: faults.map(({ code, message, help }) => ({ code, message, help })),
    },
    details: faults,
  };
}

/** Validation asks no engine, so it knows only the holds that a reconcile has found for the same commit. */
function warnAboutHolds({ deps }: OperationContext, { fleet, revision }: FleetSnapshot): readonly Diagnostic[] {
  return [...fleet.stacks.values()].flatMap(({ name, place }): Diagnostic[] => {
    const hold = deps.state.stack.startHolds.get(name);
    if (hold?.commit !== revision.commit || hold.isAccepted) return [];
    const summary = `stack ${name} is held: ${hold.stakes.join('; ')}`;
    return [{ severity: 'warning', code: hold.code, summary, help: hold.cure, place, stack: name }];
  });
}

export async function warnAboutUncommitted(
  ctx: OperationContext,
  { note }: Pick<Call, 'note'>,
  help = 'use --worktree to check the working tree',
): Promise<readonly string[]> {
  try {
    const paths = await ctx.deps.source.listUncommitted();
    const shown = paths.slice(0, MAX_PATHS_SHOWN).join(', ') + (paths.length > MAX_PATHS_SHOWN ? ', …' : '');
    if (paths.length > 0) note(`warning: ignored ${plural(paths.length, 'uncommitted change')} (${shown}); ${help}`);
    return paths;
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    note(`warning: ignored any uncommitted changes: ${error.message}`);
    return [];
  }
}

/**
 * Returns all diagnostics of the newest commit, including its requests and policies. It resolves every stack, so
 * Compose's errors are included.
 */
export async function collectDiagnostics(ctx: OperationContext): Promise<{
  readonly snapshot: FleetSnapshot;
  readonly diagnostics: readonly Diagnostic[];
  readonly faults: readonly Fault[];
}> {
  const snapshot = await fetchFleet(ctx);
  const diagnostics = await validateDeclarations(ctx, snapshot);
  const { lacksHost = false } = ctx.deps.settings;
  const isDormant = (name = ''): boolean => findDormantHold(ctx.deps, snapshot.fleet, name) !== null;
  const faults: Fault[] = [];
  const claimants: { name: string; resolved: { desired: Desired } }[] = [];
  await Promise.all(
    [...snapshot.fleet.stacks.values()].map(async (stack) => {
      const found: Diagnostic[] = [];
      try {
        // A stack is resolved on its own node only if that node has an overlay. The local resolver handles all other
        // stacks, so that validation does not contact their nodes.
        const { resolver } = !lacksHost && hasNodeOverlay(ctx.deps, stack.name) ? ctx.forStack(stack) : ctx;
        const resolved = await resolver.resolve(stack, snapshot, undefined, { closed: true, allowBlocked: lacksHost });
        const { desired } = resolved;
        if (!isDormant(stack.name)) claimants.push({ name: stack.name, resolved });
        found.push(...resolved.diagnostics, ...checkUpdateConfigs(stack, desired));
        found.push(...(await validateBackupGlobs(ctx.deps, stack, snapshot, resolved)));
        found.push(...(await validateRestoreCalls(ctx.deps, stack, snapshot, resolved)));
        // The loader has already checked a plain project's service names against its Compose file, so skip
        // duplicates.
        const reported = new Set(stack.warnings.map(({ code, place }) => JSON.stringify([code, place])));
        for (const diagnostic of await validateHookReferences(ctx.deps, stack, snapshot, desired, null))
          if (!reported.has(JSON.stringify([diagnostic.code, diagnostic.place]))) found.push(diagnostic);
      } catch (error) {
        if (error instanceof Error && 'diagnostics' in error) found.push(...(error.diagnostics as Diagnostic[]));
        else faults.push(asFault(error, 'COMPOSE_FAILED'));
      }
      const tolerated = tolerateMissingKeys(stack, found);
      diagnostics.push(...(lacksHost ? await tolerateHostInputs(ctx.deps, stack, tolerated) : tolerated));
    }),
  );
  const selfConflicting = new Set(
    claimants.filter((stack) => findInternalPortConflict(stack) !== null).map(({ name }) => name),
  );
  const conflicts = [...new Set(claimants.map(({ name }) => getNodeName(name)))].flatMap((node) => [
    ...findClaimConflicts(
      claimants.filter(({ name }) => getNodeName(name) === node),
      NOTHING_OBSERVED,
    ),
  ]);
  for (const [name, { code, message, help }] of conflicts) {
    const place = snapshot.fleet.stacks.get(name)?.place;
    // A conflict between two stacks is only a warning, because one of them may be stopped.
    const severity = selfConflicting.has(name) ? 'error' : 'warning';
    diagnostics.push({ severity, code, summary: message, help, ...(place ? { place } : {}), stack: name });
  }
  const tolerateDormant = (diagnostic: Diagnostic): Diagnostic =>
    isDormant(diagnostic.stack) ? { ...diagnostic, severity: 'warning' } : diagnostic;
  return { snapshot, diagnostics: diagnostics.map(refuseNegation).map(tolerateDormant), faults };
}

function checkUpdateConfigs({ name, place }: LoadedStack, desired: Desired): readonly Diagnostic[] {
  const warnings = desired.services.flatMap((service) => listUpdateWarnings(desired, service));
  return warnings.map((summary) => ({
    severity: 'warning',
    code: 'UPDATE_CONFIG_IGNORED',
    summary,
    place,
    stack: name,
  }));
}

/** Checks the documents without resolving the stacks through Compose. */
async function validateDeclarations(ctx: OperationContext, snapshot: FleetSnapshot): Promise<Diagnostic[]> {
  const diagnostics: Diagnostic[] = [...snapshot.fleet.diagnostics, ...warnAboutRootGrants(ctx.deps.settings)];
  for (const broken of snapshot.fleet.broken.values()) diagnostics.push(...broken);
  for (const stack of snapshot.fleet.stacks.values()) {
    diagnostics.push(...stack.warnings, ...checkRenderedHooks(withUnhookedJobs(stack), snapshot.fleet.stacks));
  }
  // The import is lazy, so that a fleet without requests or policies does not load the key parsers.
  if (snapshot.listing.entries.some(({ path }) => path.startsWith('requests/') || path.startsWith('trust/policy/'))) {
    const { checkTrustDocuments } = await import('../../operations/trust/check-documents.ts');
    diagnostics.push(...(await checkTrustDocuments(ctx.deps, (snapshot.listing.own ?? snapshot.listing).entries)));
  }
  return diagnostics;
}
