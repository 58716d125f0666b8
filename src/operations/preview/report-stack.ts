// Describes the preview of one stack, leaving out what came from the host.

import type { Change } from '../../core/diff/change.ts';
import { listWorkloads } from '../../core/diff/workloads.ts';
import type { Fault } from '../../core/fault.ts';
import type { StackReport } from '../../core/markdown/plan.ts';
import { plural } from '../../core/plural.ts';
import { findNotPreviewed } from '../../core/preview/not-previewed.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Location } from '../../core/storage/location.ts';
import { describeFinding } from '../../core/storage/record.ts';
import type { Dependencies } from '../dependencies.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import { previewHooks } from '../hooks/due-phases.ts';
import { isRejectedBy } from '../reconcile/effective-revision.ts';
import { type EvaluatedStack, getEvaluatedStack, type StackEvaluation } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';

export interface ReportContext {
  readonly deps: Dependencies;
  readonly baselines: ReadonlyMap<string, Desired>;
  /** Whether a changed stack could not be evaluated, and so may release a port or a name. */
  readonly isIncomplete: boolean;
}

export const reportNotPreviewed = (name: string, reason: string): StackReport => ({
  name,
  outcome: 'not-previewed',
  notes: [`Its changes are unknown, because ${reason}.`],
});

export function reportStack(context: ReportContext, evaluation: StackEvaluation): StackReport {
  const { name } = evaluation;
  if (evaluation.kind === 'invalid') {
    const denied = findNotPreviewed(evaluation.diagnostics);
    // These errors hold whatever the file that was not read contains.
    const certain = evaluation.diagnostics.filter(({ code }) => /^(?:YAML_|SPEC_INVALID)/.test(code));
    if (denied && certain.length > 0) return { name, outcome: 'invalid', diagnostics: certain };
    // The loader puts the file's name first.
    if (denied) return reportNotPreviewed(name, denied.summary.replace(/^(.*?): (.*)$/, '$2 ($1)'));
    return { name, outcome: 'invalid', diagnostics: evaluation.diagnostics };
  }
  const fault = evaluation.kind === 'refused' ? evaluation.fault : null;
  const evaluated = getEvaluatedStack(evaluation);
  if (fault?.code === 'NOT_PREVIEWED') return reportNotPreviewed(name, fault.message);
  if (fault?.code === 'RUNTIME_CHANGED') {
    // The fault's own message names hosts and containers.
    const summary = 'the stack exists or has data under another `runtime`';
    return {
      name,
      outcome: 'blocked',
      diagnostics: [{ severity: 'error', code: fault.code, summary, help: fault.help }],
    };
  }
  if (!evaluated) return reportNotPreviewed(name, `it could not be resolved (${fault?.code})`);
  const { applied, index, resolved } = evaluated;
  // Whether such containers match would confirm a guess of their environment.
  if (!applied && listWorkloads(index, resolved.desired.project).length > 0)
    return fault?.code === 'PROJECT_CONFLICT'
      ? { name, outcome: 'blocked', diagnostics: [describeFault(fault)] }
      : reportNotPreviewed(name, 'it has containers that no finished deploy created');
  const report = reportChanges(context, evaluated);
  if (!fault || fault.code === 'DEPENDENCY_NOT_READY') return report;
  const isUncertain = context.isIncomplete && (fault.code === 'PORT_TAKEN' || fault.code === 'NAME_TAKEN');
  const diagnostic: Diagnostic = { ...describeFault(fault), severity: isUncertain ? 'warning' : 'error' };
  return {
    ...report,
    outcome: isUncertain ? report.outcome : 'blocked',
    diagnostics: [diagnostic, ...(report.diagnostics ?? [])],
  };
}

function describeFault({ code, message, help, data }: Fault): Diagnostic {
  const summaries: Partial<Record<Fault['code'], string>> = {
    DATA_LEFT_BEHIND: 'data that the services wrote would stay behind',
    DATA_NOT_ADOPTED: 'the running containers use data that their replacements would not see',
    DATA_DELETED: 'Swarm would delete the anonymous volumes of the running tasks',
    NODE_CHANGED: 'the stack has data on another node, and would start without it',
    PROJECT_CONFLICT: 'the stack already runs as a Compose project that Windlass does not manage',
  };
  const cure = typeof data['cure'] === 'string' && code !== 'DATA_NOT_ADOPTED' ? data['cure'] : help;
  return { severity: 'error', code, summary: summaries[code] ?? message, help: cure };
}

function reportChanges({ deps, baselines }: ReportContext, evaluated: EvaluatedStack): StackReport {
  const { name, stack, diff, resolved } = evaluated;
  const hold = selectActiveHold(stack, deps.store.holds(name), deps.clock.nowMs());
  const hasChanges = diff.changes.length > 0;
  const notes = [
    ...(hasChanges ? previewHooks(evaluated) : []).map(
      ({ phase, when, actions }) => `Hook ${phase} runs ${plural(actions.length, 'action')} ${when} the change.`,
    ),
    hold && `The stack is ${hold.kind}, so it is not deployed until it is resumed.`,
    isRejectedBy(deps.state.stack.rollbacks.get(name), evaluated) &&
      'This version was rolled back, so it is not deployed again.',
    resolved.secrets.length > 0 && 'Secrets were not read: this assumes that they exist and keep their values.',
  ];
  const changes = diff.changes.map((change) => hideLiveValues(change, baselines.get(name)));
  return {
    name,
    outcome: hasChanges ? 'changed' : 'unchanged',
    diff: { situation: diff.situation, changes },
    diagnostics: [...stack.warnings, ...resolved.diagnostics].filter(({ code }) => code !== 'COMPOSE_VARIABLE_UNSET'),
    warnings: [
      ...diff.warnings.filter((warning) => !diff.leaves?.includes(warning)),
      ...describeLeftBehind(deps, evaluated, baselines.get(name)),
    ],
    notes: notes.filter((note) => typeof note === 'string'),
  };
}

/** A path is given as in the repository. One elsewhere on the host is shown only if git has it too. */
function describeLeftBehind(deps: Dependencies, evaluated: EvaluatedStack, baseline: Desired | undefined): string[] {
  const roots = [getTreeDir(deps.settings.stateDir, evaluated.name), deps.hostFiles.overlay ?? []].flat();
  const inGit = [...(baseline?.services ?? []), ...evaluated.resolved.desired.services].flatMap(({ fields }) =>
    Object.values(fields),
  );
  const publish = (location: Location): Location => {
    if (location.kind === 'volume') {
      const { device: _device, share: _share, ...volume } = location;
      return volume;
    }
    const [inRepository] = roots.flatMap((root) => pathWithin(root, location.path) ?? []);
    const path = inGit.includes(location.path) ? location.path : 'a path on the host';
    return { ...location, path: inRepository === undefined ? path : `./${inRepository}` };
  };
  return (evaluated.leftBehind ?? []).map(({ location, replacement, ...entry }) =>
    describeFinding({
      ...entry,
      location: publish(location),
      replacement: replacement && { ...replacement, location: publish(replacement.location) },
    }),
  );
}

const listUsedVolumes = (desired: Desired | undefined): readonly string[] => [
  ...new Set(desired?.services.flatMap(({ volumes }) => volumes)),
];

/** A former value is shown only if git has it too. */
function hideLiveValues(change: Change, baseline: Desired | undefined): Change {
  const inGit = baseline?.services.find(({ name }) => name === change.service)?.fields ?? {};
  const fields = change.fields.map((field) =>
    field.before === null || field.before === inGit[field.path] ? field : { ...field, before: '(secret)' },
  );
  return { ...change, fields };
}

export function reportRemoval(name: string, applied: Applied | undefined): StackReport {
  if (!applied) return { name, outcome: 'removed', notes: ['It is not deployed, so nothing is uninstalled.'] };
  if (!applied.prune)
    return { name, outcome: 'removed', notes: ['It keeps running because of `prune: false`, until it is pruned.'] };
  const { services } = applied.desired;
  return {
    name,
    outcome: 'removed',
    notes: [
      `The ${applied.runtime === 'swarm' ? 'services' : 'containers of'} ${services.map((service) => service.name).join(', ')} and the networks are removed.`,
    ],
    warnings: listUsedVolumes(applied.desired).map(
      (volume) => `volume ${volume} is no longer mounted; its data is kept`,
    ),
  };
}
