// Checks hooks and jobs against the jobs and services that a stack or app declares.
import { isPrePhase } from '../../hook/phase.ts';
import type { Diagnostic } from '../diagnostic.ts';
import {
  type Action,
  ALWAYS_OPERATIONS,
  checkActionPhase,
  checkHookCommand,
  checkHookUrl,
  getActionVerb,
  type HookPhase,
  hasTemplate,
  listActionServices,
} from '../kinds/hooks.ts';
import type { Job } from '../kinds/job.ts';
import { didYouMean, findClosestMatch, formatNameList } from '../suggest.ts';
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

/** Checks that hook actions name existing jobs and services, and that each action can run in its phase. */
export function checkHookActions(
  hooks: Readonly<Partial<Record<HookPhase, readonly Action[]>>> | undefined,
  jobs: ReadonlySet<string>,
  contexts: ReadonlyMap<string, Job>,
  checked: Pick<Checked<'App'>, 'place'>,
  /** Null if the services are unknown, because the template is not rendered yet or an unread file may add some. */
  services: readonly string[] | null = null,
): readonly Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const visit = (phase: HookPhase, actions: readonly Action[], path: readonly (string | number)[]): void => {
    for (const [index, action] of actions.entries()) {
      const actionPath = [...path, index];
      const verb = getActionVerb(action);
      const job = 'job' in action ? action.job : null;
      if (job !== null && !jobs.has(job)) {
        const suggestion = findClosestMatch(job, jobs);
        diagnostics.push({
          severity: 'error',
          code: 'JOB_UNKNOWN',
          summary: `unknown job \`${job}\``,
          detail:
            jobs.size === 0
              ? `expected a file ${job}${JOB_SUFFIX} in the same folder; no jobs are defined`
              : `expected one of ${formatNameList([...jobs].sort())}`,
          help: suggestion === null ? `write ${job}${JOB_SUFFIX}` : `did you mean \`${suggestion}\`?`,
          place: checked.place([...actionPath, 'job']),
        });
      }
      const context = job === null ? null : (contexts.get(job)?.context ?? 'container');
      const isNestedGate = verb === 'rehearse' && path.length > 2;
      const phaseError = isNestedGate ? 'it runs before any other action' : checkActionPhase(phase, verb, context);
      if (phaseError !== null)
        diagnostics.push({
          severity: 'error',
          code: 'HOOK_MISPLACED',
          summary: `\`${verb}\` is not allowed in ${isNestedGate ? 'an `if`' : phase}`,
          detail: phaseError,
          help:
            verb === 'rehearse'
              ? 'move it to the top of `pre_update`'
              : verb === 'exec' || context === 'exec'
                ? 'use a job with `context: container`'
                : 'move it to a later phase',
          place: checked.place([...actionPath, verb], 'key'),
        });
      if ('always' in action && action.always && !ALWAYS_PHASES.includes(phase))
        diagnostics.push({
          severity: 'error',
          code: 'HOOK_MISPLACED',
          summary: `\`always\` is not allowed in ${phase}`,
          detail: `it applies only to ${formatNameList(ALWAYS_PHASES)}`,
          help: "remove it; a failed deploy's post phases run with the next deploy that succeeds",
          place: checked.place([...actionPath, 'always'], 'key'),
        });
      for (const { service, path: servicePath } of services === null ? [] : listActionServices(action))
        if (!services?.includes(service))
          diagnostics.push(
            unknownServiceDiagnostic(
              service,
              services ?? [],
              checked.place([...actionPath, ...servicePath], verb === 'scale' ? 'key' : 'value'),
              // Pre hooks run against the deployed version, which may still have the service.
              isPrePhase(phase) ? 'warning' : 'error',
            ),
          );
      const commandError = 'exec' in action ? checkHookCommand(action.exec.command) : null;
      if (commandError !== null)
        diagnostics.push({
          severity: 'error',
          code: 'SPEC_INVALID',
          summary: '`exec.command` is not a valid command',
          detail: commandError,
          place: checked.place([...actionPath, 'exec', 'command']),
        });
      const urlError = 'http' in action && !hasTemplate(action.http.url) ? checkHookUrl(action.http.url) : null;
      if (urlError !== null)
        diagnostics.push({
          severity: 'error',
          code: 'SPEC_INVALID',
          summary: '`http.url` is not a valid URL',
          detail: urlError,
          place: checked.place([...actionPath, 'http', 'url']),
        });
      if ('if' in action) {
        visit(phase, action.then, [...actionPath, 'then']);
        if (action.else) visit(phase, action.else, [...actionPath, 'else']);
      }
    }
  };
  for (const [phase, actions] of Object.entries(hooks ?? {}))
    visit(phase as HookPhase, actions ?? [], ['hooks', phase]);
  return diagnostics;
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
