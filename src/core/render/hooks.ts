// Renders the actions of a hook phase. Secrets become tokens, and runtime refs stay unresolved.
// In an app, `environment`, `image` and `http` values are templates. Scripts and commands are used verbatim.
import { findProgram, flattenActions, type HookAction } from '../hook/action.ts';
import { type HttpCall, type JobSpec, toJobSpec } from '../hook/job.ts';
import { type ActionLists, planActions } from '../hook/plan-actions.ts';
import { isMap, mapValues } from '../json.ts';
import { type Diagnostic, type Place, sortDiagnostics } from '../spec/diagnostic.ts';
import { WITHOUT_CONTROLS } from '../spec/kinds/common.ts';
import { type Action, checkHookUrl, type HookPhase } from '../spec/kinds/hooks.ts';
import { isStandalone, type Job } from '../spec/kinds/job.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import { join } from '../spec/repository-path.ts';
import { readAppBackup } from './app/render-app.ts';
import { renderTemplate } from './app/template.ts';
import {
  buildTemplateContext,
  type SecretRef,
  type SecretTokenizer,
  type StacksByName,
  type TemplateContextError,
  tokenizeSecret,
} from './app/template-context.ts';
import { replaceTokens } from './secrets/token.ts';

export interface RenderedHooks {
  /** Empty when there are errors. */
  readonly actions: readonly HookAction[];
  /** The secrets whose tokens appear in the actions. */
  readonly secrets: readonly SecretRef[];
  readonly diagnostics: readonly Diagnostic[];
}

type YamlMap = Readonly<Record<string, unknown>>;
type RenderValue = (text: string, name: string) => string;

/** Lists the actions of a phase in order: the app's, the stack's, then the `dump` jobs. */
export function listDeclaredActions(
  stack: LoadedStack,
  phase: HookPhase,
): { readonly listed: readonly Action[]; readonly diagnostics: readonly Diagnostic[] } {
  const declared = (stack.hooks[phase] ?? []) as readonly Action[];
  if (phase !== 'pre_backup') return { listed: declared, diagnostics: [] };
  const backup = stack.layout.kind === 'app' ? readAppBackup(stack.layout.app) : null;
  if (backup?.value === null) return { listed: [], diagnostics: backup.diagnostics };
  const dumps = (stack.backup?.dump ?? backup?.value.dump ?? []).map((job) => ({ job }));
  return { listed: [...declared, ...dumps], diagnostics: [] };
}

/** Declares phases for the jobs that run outside hooks, so that these are checked like hooks. */
export function withUnhookedJobs(declared: LoadedStack): LoadedStack {
  const standalone = Object.entries(declared.jobs).flatMap(([job, spec]) => (isStandalone(spec) ? { job } : []));
  const test = [...(declared.hooks['test'] ?? []), ...standalone];
  const stack = standalone.length === 0 ? declared : { ...declared, hooks: { ...declared.hooks, test } };
  const { dump, restore } = stack.backup ?? {};
  if (!dump && !restore) return stack;
  const replays = [...(stack.hooks['post_restore'] ?? []), ...(restore ?? []).map((job) => ({ job }))];
  return { ...stack, hooks: { pre_backup: [], ...stack.hooks, post_restore: replays } };
}

/** Makes the jobs the stack's `test` phase, which accepts every kind of job, so that they are rendered like hooks. */
export const withJobsAsTest = (stack: LoadedStack, jobs: readonly string[]): LoadedStack => ({
  ...stack,
  hooks: { ...stack.hooks, test: jobs.map((job) => ({ job })) },
});

/** Renders all phases and returns their diagnostics. An error that several phases share is reported once. */
export const checkRenderedHooks = (stack: LoadedStack, fleet: StacksByName): readonly Diagnostic[] =>
  sortDiagnostics(
    (Object.keys(stack.hooks) as HookPhase[]).flatMap((phase) => renderHooks(stack, fleet, phase).diagnostics),
  );

const locateJobFile = ({ layout }: LoadedStack, job: string): Place => {
  const directory = layout.kind === 'app' ? layout.app.directory : layout.directory;
  return { file: join(directory, `${job}.job.yaml`), line: 0, column: 0 };
};

export function renderHooks(stack: LoadedStack, fleet: StacksByName, phase: HookPhase): RenderedHooks {
  const { listed, diagnostics: readErrors } = listDeclaredActions(stack, phase);
  if (listed.length === 0) return { actions: [], secrets: [], diagnostics: readErrors };
  const tokenizer: SecretTokenizer = { secrets: new Map(), forCompose: false };
  const diagnostics: Diagnostic[] = [];
  const reportError = (code: string, summary: string, detail: string, place: Place = stack.place): void => {
    diagnostics.push({ severity: 'error', code, summary, detail, place, stack: stack.name });
  };
  let context: YamlMap | null = null;
  if (stack.layout.kind === 'app') {
    const errors: TemplateContextError[] = [];
    context = buildTemplateContext(stack, fleet, tokenizer, errors);
    for (const error of errors) reportError('PROVIDER_INVALID', error.summary, error.detail);
  }
  const createRenderer =
    (where: string, place?: Place): RenderValue =>
    (text, name) => {
      let value = text;
      if (context !== null && /\{[{%]/.test(text)) {
        const rendered = renderTemplate(text, context);
        if ('error' in rendered)
          reportError('TEMPLATE_FAILED', `${where}: ${rendered.error}`, `in ${name}: ${text.slice(0, 200)}`, place);
        else value = rendered.text;
      }
      return tokenizeSecret(value, name, stack, stack, tokenizer) ?? value;
    };
  const jobs = new Map<string, JobSpec>();
  for (const [name, job] of Object.entries(stack.jobs))
    jobs.set(name, toJobSpec(name, renderJob(job, createRenderer(`job ${name}`, locateJobFile(stack, name)))));
  const declared = listed.map((action, index) => renderAction(action, createRenderer(`${phase}, action ${index + 1}`)));
  if (diagnostics.length > 0) return { actions: [], secrets: [], diagnostics };
  const actions = planActions({ phase, lists: [declared as ActionLists['lists'][number]], jobs });
  for (const action of flattenActions(actions)) {
    const program = findProgram(action);
    const problem = program?.context === 'http' ? checkHttpCall(program.call) : null;
    if (problem !== null)
      reportError('HOOK_CALL_INVALID', `${phase}, action ${action.id}: invalid HTTP request`, problem);
  }
  if (diagnostics.length > 0) return { actions: [], secrets: [], diagnostics };
  return { actions, secrets: [...tokenizer.secrets.values()], diagnostics };
}

const MAX_URL_LENGTH = 4_000;

/** Validates a rendered HTTP request by the same rules as a literal one. Secrets are still tokens at this point. */
function checkHttpCall({ url, headers }: HttpCall): string | null {
  const text = replaceTokens(url, () => 'x');
  if (text.length > MAX_URL_LENGTH) return `expected a URL of at most ${MAX_URL_LENGTH} characters`;
  const problem = checkHookUrl(text);
  if (problem !== null) return `${problem}; found ${JSON.stringify(replaceTokens(url, (ref) => ref).slice(0, 200))}`;
  const header = Object.keys(headers).find((name) => !new RegExp(WITHOUT_CONTROLS, 'u').test(headers[name] ?? ''));
  return header === undefined ? null : `expected one line without control characters in the header ${header}`;
}

function renderJob(job: Job, renderValue: RenderValue): Job {
  return {
    ...job,
    ...(job.environment
      ? { environment: renderMap(job.environment, renderValue) as NonNullable<Job['environment']> }
      : {}),
    ...(job.image === undefined ? {} : { image: renderValue(job.image, 'image') }),
    ...(job.http ? { http: renderCall(job.http, renderValue) as NonNullable<Job['http']> } : {}),
  };
}

function renderAction(action: unknown, renderValue: RenderValue): unknown {
  if (!isMap(action)) return action;
  const list = (value: unknown): unknown =>
    Array.isArray(value) ? value.map((nested) => renderAction(nested, renderValue)) : value;
  const { exec, http } = action;
  return {
    ...action,
    ...(isMap(exec) && isMap(exec['environment'])
      ? { exec: { ...exec, environment: renderMap(exec['environment'], renderValue) } }
      : {}),
    ...(isMap(http) ? { http: renderCall(http, renderValue) } : {}),
    ...Object.fromEntries(['then', 'else'].filter((key) => key in action).map((key) => [key, list(action[key])])),
  };
}

function renderCall(call: YamlMap, renderValue: RenderValue): YamlMap {
  return {
    ...call,
    ...(typeof call['url'] === 'string' ? { url: renderValue(call['url'], 'url') } : {}),
    ...(typeof call['body'] === 'string' ? { body: renderValue(call['body'], 'body') } : {}),
    ...(isMap(call['headers']) ? { headers: renderMap(call['headers'], renderValue) } : {}),
  };
}

function renderMap(map: YamlMap, renderValue: RenderValue): YamlMap {
  return mapValues(map, (value, name) => (typeof value === 'string' ? renderValue(value, name) : value));
}
