// Converts a plan to the JSON that `plan`, `apply` and `check` print.
import type { PlanView } from './plan.ts';
import { countChanges } from './plan-changes.ts';

/** Maps each stack that an apply skipped to the error that caused it. */
export function skippedStacksToJson(view: PlanView): Record<string, unknown> {
  return Object.fromEntries(
    view.evaluations.flatMap((stack): [string, unknown][] =>
      stack.kind === 'invalid'
        ? [[stack.name, { code: 'INVALID_SPEC', diagnostics: stack.diagnostics }]]
        : stack.kind === 'refused'
          ? [[stack.name, { code: stack.fault.code, message: stack.fault.message }]]
          : [],
    ),
  );
}

/** Builds the output of `plan -o json`. Its field names are a stable interface, and it contains no secrets. */
export function planToJson(view: PlanView): unknown {
  const names = new Set(view.prunePlan.removable.map((candidate) => candidate.stack));
  return {
    windlass: 'plan-view',
    version: 1,
    revision: view.snapshot.revision.commit,
    digest: view.digest,
    counts: Object.fromEntries(countChanges(view)),
    stacks: view.evaluations.map((stack) => {
      if (stack.kind === 'invalid') return { stack: stack.name, state: 'invalid', diagnostics: stack.diagnostics };
      if (stack.kind === 'refused')
        return {
          stack: stack.name,
          state: 'refused',
          code: stack.fault.code,
          message: stack.fault.message,
          changes: stack.evaluated?.diff.changes ?? [],
        };
      const { situation, changes, untouched, warnings } = stack.diff;
      const hold = view.held.get(stack.name);
      return {
        stack: stack.name,
        state: situation,
        changes,
        untouched,
        warnings,
        desired: stack.resolved.desired.digest,
        hooks: view.hooks.get(stack.name) ?? [],
        ...(hold ? { held: hold } : {}),
      };
    }),
    interrupted: Object.fromEntries(view.interrupted),
    uninstall: [...names],
    uninstallBefore: Object.fromEntries(
      view.handovers.map(({ predecessor: outgoing, successor, resource }) => [
        outgoing.stack,
        { stack: successor, takes: resource },
      ]),
    ),
    uninstallHooks: Object.fromEntries([...names].map((stack) => [stack, view.hooks.get(stack) ?? []])),
    lostHooks: Object.fromEntries([...view.lostHooks].filter(([stack]) => names.has(stack))),
    kept: view.prunePlan.kept.map((candidate) => candidate.stack),
    byRequest: view.byRequest,
    guard: view.prunePlan.guard,
    pruneDigest: view.prunePlan.digest,
    refused: view.rejection ? { code: view.rejection.code, message: view.rejection.message } : null,
    diagnostics: view.snapshot.fleet.diagnostics,
  };
}
