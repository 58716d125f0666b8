// Checks hooks and jobs against the jobs and services that a stack or app declares.

import { checkActionPhase } from '../../hook/action-phases.ts';
import { isPrePhase } from '../../hook/phase.ts';
import type { Diagnostic } from '../diagnostic.ts';
import {
  type Action,
  ALWAYS_OPERATIONS,
  checkHookCommand,
  checkHookUrl,
  getActionVerb,
  type HookPhase,
  hasTemplate,
  listActionServices,
} from '../kinds/hooks.ts';
import type { Job } from '../kinds/job.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import type { Checked } from './check-document.ts';

export const JOB_SUFFIX = '.job.yaml';

/** A job's name must match its file name, because hooks refer to jobs by file name. */
export const checkJobName = (name: string, job: Job, checked: Pick<Checked<'Job'>, 'place'>): readonly Diagnostic[] =>
  job.name === undefined || job.name === name
    ? []
    : [
        {
          severity: 'error',
          code: 'NAME_MISMATCH',
          summary: `the job name \`${job.name}\` does not match its file ${name}${JOB_SUFFIX}`,
          detail: `expected \`${name}\``,
          place: checked.place(['name']),
        },
      ];

const ALWAYS_PHASES = ALWAYS_OPERATIONS.map((operation) => `post_${operation}`);

/** An action, and where it stands in its document. */
interface PlacedAction {
  readonly action: Action;
  readonly phase: HookPhase;
  readonly isNested: boolean;
  /** Takes a path that starts at the action. */
  readonly place: Checked<'App'>['place'];
}

/** Checks that hook actions name existing jobs and services, and that each action can run in its phase. */
export function checkHookActions(
  hooks: Readonly<Partial<Record<HookPhase, readonly Action[]>>> | undefined,
  jobs: ReadonlySet<string>,
  contexts: ReadonlyMap<string, Job>,
  checked: Pick<Checked<'App'>, 'place'>,
  /** Null if the services are unknown, because the template is not rendered yet or an unread file may add some. */
  services: readonly string[] | null = null,
): readonly Diagnostic[] {
  const check = (phase: HookPhase, actions: readonly Action[], path: readonly (string | number)[]): Diagnostic[] =>
    actions.flatMap((action, index) => {
      const place: PlacedAction['place'] = (inner, part) => checked.place([...path, index, ...inner], part);
      const placed = { action, phase, place, isNested: path.length > 2 };
      const checkBranch = (key: 'then' | 'else'): Diagnostic[] =>
        'if' in action ? check(phase, action[key] ?? [], [...path, index, key]) : [];
      return [
        checkJobExists(placed, jobs),
        checkPhase(placed, contexts),
        checkAlways(placed),
        ...checkServices(placed, services),
        checkCommand(placed),
        checkUrl(placed),
        ...checkBranch('then'),
        ...checkBranch('else'),
      ].filter((diagnostic) => diagnostic !== null);
    });
  return Object.entries(hooks ?? {}).flatMap(([phase, list]) =>
    check(phase as HookPhase, list ?? [], ['hooks', phase]),
  );
}

function checkJobExists({ action, place }: PlacedAction, jobs: ReadonlySet<string>): Diagnostic | null {
  if (!('job' in action) || jobs.has(action.job)) return null;
  return {
    severity: 'error',
    code: 'JOB_UNKNOWN',
    summary: `unknown job \`${action.job}\``,
    detail:
      jobs.size === 0
        ? `expected a file ${action.job}${JOB_SUFFIX} in the same folder; no jobs are defined`
        : `expected one of ${formatNameList([...jobs].sort())}`,
    help: didYouMean(action.job, jobs).help ?? `write ${action.job}${JOB_SUFFIX}`,
    place: place(['job']),
  };
}

function checkPhase(
  { action, phase, isNested, place }: PlacedAction,
  jobs: ReadonlyMap<string, Job>,
): Diagnostic | null {
  const verb = getActionVerb(action);
  const context = 'job' in action ? (jobs.get(action.job)?.context ?? 'container') : null;
  const isNestedGate = verb === 'rehearse' && isNested;
  const detail = isNestedGate ? 'it runs before any other action' : checkActionPhase(phase, verb, context);
  if (detail === null) return null;
  const summary = `\`${verb}\` is not allowed in ${isNestedGate ? 'an `if`' : phase}`;
  let help = 'move it to a later phase';
  if (verb === 'rehearse') help = 'move it to the top of `pre_update`';
  if (verb === 'exec' || context === 'exec') help = 'use a job with `context: container`';
  return { severity: 'error', code: 'HOOK_MISPLACED', summary, detail, help, place: place([verb], 'key') };
}

function checkAlways({ action, phase, place }: PlacedAction): Diagnostic | null {
  if (!('always' in action) || !action.always || ALWAYS_PHASES.includes(phase)) return null;
  return {
    severity: 'error',
    code: 'HOOK_MISPLACED',
    summary: `\`always\` is not allowed in ${phase}`,
    detail: `it applies only to ${formatNameList(ALWAYS_PHASES)}`,
    help: "remove it; a failed deploy's post phases run with the next deploy that succeeds",
    place: place(['always'], 'key'),
  };
}

function checkServices({ action, phase, place }: PlacedAction, services: readonly string[] | null): Diagnostic[] {
  if (services === null) return [];
  // Pre hooks run against the deployed version, which may still have the service.
  const severity = isPrePhase(phase) ? 'warning' : 'error';
  const part = 'scale' in action ? 'key' : 'value';
  return listActionServices(action)
    .filter(({ service }) => !services.includes(service))
    .map(({ service, path }) => unknownServiceDiagnostic(service, services, place(path, part), severity));
}

function checkCommand({ action, place }: PlacedAction): Diagnostic | null {
  const detail = 'exec' in action ? checkHookCommand(action.exec.command) : null;
  if (detail === null) return null;
  const summary = '`exec.command` is not a valid command';
  return { severity: 'error', code: 'SPEC_INVALID', summary, detail, place: place(['exec', 'command']) };
}

function checkUrl({ action, place }: PlacedAction): Diagnostic | null {
  const detail = 'http' in action && !hasTemplate(action.http.url) ? checkHookUrl(action.http.url) : null;
  if (detail === null) return null;
  const summary = '`http.url` is not a valid URL';
  return { severity: 'error', code: 'SPEC_INVALID', summary, detail, place: place(['http', 'url']) };
}

export function unknownServiceDiagnostic(
  service: string,
  services: readonly string[],
  place: Diagnostic['place'],
  severity: Diagnostic['severity'],
): Diagnostic {
  return {
    severity,
    code: 'SERVICE_UNKNOWN',
    summary: `unknown service \`${service}\``,
    detail: `${severity === 'warning' ? 'unless it is deployed now, ' : ''}expected one of ${formatNameList(services)}`,
    ...didYouMean(service, services),
    ...(place ? { place } : {}),
  };
}
