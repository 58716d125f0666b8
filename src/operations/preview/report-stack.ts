// Describes the preview of one stack, leaving out what came from the host.

import { listWorkloads } from '../../core/diff/workloads.ts';
import { Fault } from '../../core/fault.ts';
import type { StackReport } from '../../core/markdown/plan.ts';
import { listBackupRisks } from '../../core/plan/backup-risks.ts';
import { toRisks } from '../../core/plan/review.ts';
import { listSettingChanges } from '../../core/plan/setting-changes.ts';
import { plural } from '../../core/plural.ts';
import { findNotPreviewed } from '../../core/preview/not-previewed.ts';
import type { Placeholders } from '../../core/preview/placeholders.ts';
import { publishFields } from '../../core/preview/publish-fields.ts';
import { listRollbackHazards, listRollbackRisks, type StackRevision } from '../../core/protect/rollback-hazards.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { readHoldFacts } from '../../core/start-check/stake.ts';
import type { Applied } from '../../core/state/applied.ts';
import { type Desired, formatUnset } from '../../core/state/desired.ts';
import type { Location } from '../../core/storage/location.ts';
import { describeFinding, type LeftBehind } from '../../core/storage/record.ts';
import type { Dependencies } from '../dependencies.ts';
import { previewHooks } from '../hooks/due-phases.ts';
import { type EvaluatedStack, getEvaluatedStack, type StackEvaluation } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { listNewlyVanished } from '../storage/vanished-data.ts';
import type { PreviewNodes } from './preview-nodes.ts';
import { isSyntaxError, type Prediction } from './preview-resolver.ts';
import { listAccess, listAccessRisks, listDataRisks, listRemovalRisks } from './stack-risks.ts';

export interface ReportContext {
  readonly deps: Dependencies;
  readonly nodes: Pick<PreviewNodes, 'findPrediction'>;
  readonly placeholders: Placeholders;
  /** Whether the loader got made-up content for a repository path. */
  readonly isGuessed: (path: string) => boolean;
  /** Whether a changed stack could not be evaluated, and so may release a port or a name. */
  readonly isIncomplete: boolean;
  /** Lists what the start check holds the stack for on the tracked branch, without the pull request. */
  readonly listKnownStakes: (stack: string) => readonly string[];
}

export const reportNotPreviewed = (name: string, reason: string): StackReport => ({
  name,
  outcome: 'not-previewed',
  notes: [`Its changes are unknown, because ${reason}.`],
});

export function reportStack(context: ReportContext, evaluation: StackEvaluation): StackReport {
  const { name } = evaluation;
  if (evaluation.kind === 'invalid') {
    const files = evaluation.diagnostics.flatMap(({ severity, place }) => (severity === 'error' ? [place?.file] : []));
    if (files.length > 0 && files.every((file) => file !== undefined && context.isGuessed(file)))
      return reportNotPreviewed(name, `${files[0]} is on the host, and was not read`);
    const denied = findNotPreviewed(evaluation.diagnostics);
    const certain = evaluation.diagnostics.filter(isSyntaxError);
    if (denied && certain.length > 0) return { name, outcome: 'invalid', diagnostics: certain };
    // The loader's message starts with the file's name, which is moved to the end here.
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
  const prediction = evaluated && context.nodes.findPrediction(evaluated);
  if (!evaluated || !prediction) return reportNotPreviewed(name, `it could not be resolved (${fault?.code})`);
  if (prediction.obstacle) return reportNotPreviewed(name, prediction.obstacle);
  // The stack has containers, but no stored result to compare with. A diff against the containers would tell the author
  // of the pull request whether a guess of their environment is right.
  if (!prediction.real && listWorkloads(evaluated.index, evaluated.resolved.desired.project).length > 0)
    return fault?.code === 'PROJECT_CONFLICT'
      ? { name, outcome: 'blocked', diagnostics: [describeFault(fault)] }
      : reportNotPreviewed(name, 'it takes over running containers');
  const report = reportChanges(context, evaluated, prediction);
  if (!fault || fault.code === 'DEPENDENCY_NOT_READY') return report;
  // An upgrade request needs this commit to be merged first, so the required upgrade is only a warning.
  if (fault.code === 'UPGRADE_REQUIRED' && Number(fault.data['to']) > Number(fault.data['from']))
    return {
      ...report,
      diagnostics: [{ ...describeFault(fault), severity: 'warning' }, ...(report.diagnostics ?? [])],
    };
  if (context.placeholders.occursIn(fault.message)) {
    const note = `The values that were not read decide whether it is refused: ${describeFault(fault).summary}.`;
    return { ...report, outcome: 'not-previewed', notes: [note, ...(report.notes ?? [])] };
  }
  const isUncertain = context.isIncomplete && (fault.code === 'PORT_TAKEN' || fault.code === 'NAME_TAKEN');
  const diagnostics: readonly Diagnostic[] = readHoldFacts(fault)
    ? describeStakes(evaluated, context.listKnownStakes(name))
    : [{ ...describeFault(fault), severity: isUncertain ? 'warning' : 'error' }];
  return {
    ...report,
    outcome: diagnostics.some(({ severity }) => severity === 'error') ? 'blocked' : report.outcome,
    diagnostics: [...diagnostics, ...(report.diagnostics ?? [])],
  };
}

/** A hold fails a pull request only if it is certain, and if an edit of that pull request can end it. */
function describeStakes({ name, stakes = [], watchUpdate }: EvaluatedStack, known: readonly string[]): Diagnostic[] {
  // The advice about vanished data names archives and paths on the host.
  const advice = watchUpdate?.after.vanished.map((entry) => entry.advice) ?? [];
  const diagnostics = stakes.map(({ code, message, cure, endsByEdit }): Diagnostic => {
    if (known.includes(message) || advice.some((text) => cure.includes(text))) {
      const summary = 'the stack is held for a reason that this change does not cause';
      return { severity: 'warning', code, summary, help: `\`windlass get ${name}\` shows what is at stake` };
    }
    return {
      ...describeFault(new Fault(code, message, { data: { cure } })),
      severity: endsByEdit ? 'error' : 'warning',
    };
  });
  return [...new Map(diagnostics.map((diagnostic) => [JSON.stringify(diagnostic), diagnostic])).values()];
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

function reportChanges({ deps }: ReportContext, evaluated: EvaluatedStack, prediction: Prediction): StackReport {
  const { name, stack, diff, resolved } = evaluated;
  const { baseline, proposed } = prediction;
  const hasChanges = diff.changes.length > 0;
  const doubtful = prediction.doubtful.filter((service) => diff.untouched.includes(service));
  const unplanned = Object.entries(stack.jobs).filter(
    ([, { service }]) => service !== undefined && !resolved.desired.services.some((other) => other.name === service),
  );
  const notes = [
    ...(hasChanges ? previewHooks(evaluated) : []).map(
      ({ phase, when, actions }) => `Hook ${phase} runs ${plural(actions.length, 'action')} ${when} the change.`,
    ),
    doubtful.length > 0 && `The values that were not read decide whether ${doubtful.join(', ')} changes.`,
    ...unplanned.map(
      ([job, { service }]) => `Changes to ${service}, which only job ${job} runs, are not shown: read the diff.`,
    ),
    ...prediction.assumptions,
  ];
  const leftBehind = publishLeftBehind(deps, evaluated, prediction);
  const listHazards = (revision: StackRevision) =>
    listRollbackHazards(revision, getTreeDir(deps.settings.stateDir, name));
  const rollbackRisks =
    baseline && stack.onFailure === 'rollback' ? listRollbackRisks(listHazards(baseline), listHazards(proposed)) : [];
  // Vanished data is no work of the pull request, and its message may name a private path.
  const vanished = listNewlyVanished(evaluated.watchUpdate).map(({ message }) => message);
  const untrue = [...(diff.leaves ?? []), ...vanished, prediction.isGuessed && formatUnset(resolved.desired)];
  return {
    name,
    outcome: hasChanges || doubtful.length > 0 ? 'changed' : 'unchanged',
    diff: { situation: diff.situation, changes: diff.changes.map((change) => publishFields(change, prediction)) },
    risks: [
      ...listDataRisks(leftBehind),
      ...toRisks('unsafe-rollback', rollbackRisks),
      ...listAccessRisks(baseline ? listAccess(deps.settings, baseline) : [], listAccess(deps.settings, proposed)),
    ],
    diagnostics: [...stack.warnings, ...resolved.diagnostics].filter(({ code }) => code !== 'COMPOSE_VARIABLE_UNSET'),
    warnings: [
      ...diff.warnings.filter((warning) => !untrue.includes(warning)),
      ...leftBehind.map((entry) => describeFinding(entry)),
    ],
    notes: notes.filter((note) => typeof note === 'string'),
  };
}

/** Settings come from git alone, so they are also known for a stack that is not previewed. */
export function addSettings(
  deps: Dependencies,
  report: StackReport,
  fleets: { readonly before: LoadedFleet; readonly after: LoadedFleet },
  prediction: Prediction | undefined,
): StackReport {
  const { name, outcome, risks = [] } = report;
  const [before, after] = [fleets.before.stacks.get(name), fleets.after.stacks.get(name)];
  if (!after || outcome === 'invalid') return report;
  const settings = listSettingChanges(before, after);
  const backupRisks = before
    ? listBackupRisks(
        { stack: before, desired: prediction?.baseline?.desired },
        { stack: after, desired: prediction?.proposed.desired },
        getTreeDir(deps.settings.stateDir, name),
      )
    : [];
  return {
    ...report,
    outcome: outcome === 'unchanged' && settings.length > 0 ? 'changed' : outcome,
    settings,
    risks: [...risks, ...toRisks('backup', backupRisks)],
  };
}

/**
 * Hides the host's paths in the list of data that would be left behind. A path in the project folder or the overlay
 * becomes a repository path. Any other path is shown only if git has it too.
 */
function publishLeftBehind(deps: Dependencies, evaluated: EvaluatedStack, prediction: Prediction): LeftBehind[] {
  const roots = [getTreeDir(deps.settings.stateDir, evaluated.name), deps.hostFiles.overlay ?? []].flat();
  const inGit = [...(prediction.baseline?.desired.services ?? []), ...prediction.proposed.desired.services].flatMap(
    ({ fields }) => Object.values(fields),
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
  return (evaluated.leftBehind ?? []).map(({ location, replacement, ...entry }) => ({
    ...entry,
    location: publish(location),
    replacement: replacement && { ...replacement, location: publish(replacement.location) },
  }));
}

const listUsedVolumes = (desired: Desired | undefined): readonly string[] => [
  ...new Set(desired?.services.flatMap(({ volumes }) => volumes)),
];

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
    risks: listRemovalRisks(applied.desired),
    warnings: listUsedVolumes(applied.desired).map(
      (volume) => `volume ${volume} is no longer mounted; its data is kept`,
    ),
  };
}
