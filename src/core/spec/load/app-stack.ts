// Validates a stack that is an instance of an app.

import { checkReplayJobs } from '../../hook/replay-jobs.ts';
import { readAppBackup } from '../../render/app/render-app.ts';
import { createError, type Diagnostic } from '../diagnostic.ts';
import { asFirstReleased, readHashedJobs } from '../former-apps.ts';
import type { AppSpec } from '../kinds/app.ts';
import { hasDumpJobs } from '../kinds/backup.ts';
import { PHASES } from '../kinds/hooks.ts';
import type { Layout, LoadedStack } from '../loaded.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import { checkVarValue, isIndirect, resolveVarValue } from '../validate/app-vars.ts';
import { checkHookActions } from '../validate/check-hooks.ts';
import type { Apps } from './apps.ts';
import { type Document, getVariables, type LoadContext, type Variables } from './context.ts';
import type { Candidate, Declaration } from './declaration.ts';
import { filterWarnings, wholeFile } from './diagnostics.ts';
import { checkSettings, digestSource, type StackSettings } from './settings.ts';

const reporter =
  (diagnostics: Diagnostic[]) =>
  (...parts: Parameters<typeof createError>): void =>
    void diagnostics.push(createError(...parts));

export function buildAppStack(
  ctx: LoadContext,
  apps: Apps,
  declaration: Declaration,
  settings: StackSettings,
): Candidate {
  const { name, place, document, project } = declaration;
  const diagnostics = [...declaration.diagnostics];
  const error = reporter(diagnostics);
  const broken: Candidate = { ...declaration, stack: null, diagnostics };
  const doc = document?.value;
  if (!document || !doc) return broken;
  if (doc.app === undefined) {
    if (!doc.files)
      error(
        'STACK_EMPTY',
        document.place([]),
        'the stack has neither an app nor a Compose project',
        `expected \`app: NAME\`, \`files\`, or ${(declaration.folder ?? `stacks/${declaration.defaultName}`) || '.'}/compose.yaml`,
      );
    return broken;
  }
  if (project) {
    error(
      'STACK_AMBIGUOUS',
      document.place(['app'], 'key'),
      `the stack names the app \`${doc.app}\` and has a Compose project beside it`,
      'expected one of the two',
      `remove \`app\`, or ${project.layout.files[0] ?? 'the Compose file'}`,
    );
    return {
      ...broken,
      isNameCertain: declaration.isNameExplicit || declaration.projectName === declaration.defaultName,
    };
  }
  for (const key of ['files', 'profiles', 'envFiles'] as const)
    if (doc[key])
      error(
        'SPEC_INVALID',
        document.place([key], 'key'),
        `\`${key}\` cannot be combined with \`app\``,
        'it applies to plain Compose projects only',
        `remove \`${key}\``,
      );
  const entry = apps.use(doc.app);
  if (!entry) {
    error(
      'APP_UNKNOWN',
      document.place(['app']),
      `unknown app \`${doc.app}\``,
      `expected one of ${formatNameList(apps.names)}`,
      didYouMean(doc.app, apps.names).help,
    );
    return broken;
  }
  const { app, spec } = entry;
  diagnostics.push(...entry.diagnostics);
  if (!app || !spec) return broken;
  const vars = resolveVars(app.name, spec, document, ctx.listInheritedVars(settings.node), diagnostics);
  diagnostics.push(
    ...checkPlugs(app.name, spec, document),
    ...checkHookActions(doc.hooks, new Set(entry.jobs.keys()), entry.jobs, document),
    ...checkSettings(doc, document, settings.runtime, [...entry.jobs.keys()]),
  );
  if ((doc.databases || hasDumpJobs(doc.backup ?? null)) && hasDumpJobs(readAppBackup(app)?.value ?? null))
    diagnostics.push({
      severity: 'error',
      code: 'SPEC_INVALID',
      summary: `app ${app.name} already takes its own dumps`,
      help: 'remove `databases`, `backup.dump` and `backup.restore`',
      place: document.place([doc.databases ? 'databases' : 'backup'], 'key'),
    });
  const hooks: Record<string, readonly unknown[]> = {};
  for (const phase of PHASES) {
    const actions = [...(spec.hooks?.[phase] ?? []), ...(doc.hooks?.[phase] ?? [])];
    if (actions.length > 0) hooks[phase] = actions;
  }
  const layout: Layout = { kind: 'app', app: { ...app, version: doc.version ?? app.version } };
  const sourceDigest = digestSource([
    'app',
    name,
    settings.node,
    settings.group,
    settings.runtime,
    asFirstReleased(layout.app),
    entry.files.map(({ path, mode, oid }) => [path, mode, oid]),
    vars,
    doc.integrate ?? {},
    doc.ports ?? {},
    doc.replicas ?? {},
  ]);
  const stack: LoadedStack = {
    name,
    place,
    layout,
    ...(doc.version === undefined && { hasDefaultVersion: true }),
    files: entry.files,
    sourceDigest,
    vars,
    ...settings,
    hooks,
    jobs: Object.fromEntries(entry.jobs),
    hashedJobs: readHashedJobs(app, [...entry.jobs.keys()], ctx.input.bundled),
    extensions: {},
    warnings: filterWarnings(diagnostics),
  };
  diagnostics.push(...checkReplayJobs(stack, (job) => wholeFile(`${app.directory}/${job}.job.yaml`)));
  return { ...declaration, stack, diagnostics };
}

/**
 * Resolves the app's variables. The stack's values win over those from fleet.yaml, which win over the app's defaults.
 * Variables from fleet.yaml that the app does not declare are left out.
 */
function resolveVars(
  appName: string,
  spec: AppSpec,
  document: Document<'Stack'>,
  inherited: readonly Variables[],
  diagnostics: Diagnostic[],
): Record<string, unknown> {
  const error = reporter(diagnostics);
  const known = Object.keys(spec.vars ?? {});
  for (const key of Object.keys(document.writtenVars))
    if (!known.includes(key))
      error(
        'VAR_UNKNOWN',
        document.place(['vars', key], 'key'),
        `the app \`${appName}\` has no variable \`${key}\``,
        `expected one of ${formatNameList(known)}`,
        didYouMean(key, known).help,
      );
  const own = getVariables(document);
  const vars: Record<string, unknown> = {};
  for (const [key, declaration] of Object.entries(spec.vars ?? {})) {
    const source = [...inherited, own].findLast((candidate) => Object.hasOwn(candidate.written, key));
    const written = source?.written[key];
    const isText = (declaration.type ?? 'string') === 'string';
    const value = !isText ? source?.values[key] : source && source !== own ? String(written) : written;
    vars[key] = resolveVarValue(declaration, value);
    if (declaration.required && vars[key] === null)
      error(
        'VAR_MISSING',
        document.place(['vars']),
        `the variable \`${key}\` is missing`,
        `the app \`${appName}\` needs it${declaration.description ? `: ${declaration.description}` : ''}`,
        `write \`vars: { ${key}: … }\``,
      );
    if (!source || value === null) continue;
    const problem = checkVarValue(key, declaration, value);
    if (problem) error('VAR_INVALID', source.place(key), problem.summary, problem.detail, problem.help);
    else if (declaration.secret && !isIndirect(value))
      diagnostics.push({
        severity: 'warning',
        code: 'SECRET_IN_CLEAR',
        summary: `the secret variable \`${key}\` is stored as plaintext in the repository`,
        detail: 'expected `@secret!` or a ref such as ref+vault://NAME',
        help: 'store the value in the vault and reference it here',
        place: source.place(key),
      });
  }
  return vars;
}

function checkPlugs(appName: string, spec: AppSpec, document: Document<'Stack'>): Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const error = reporter(diagnostics);
  const integrate = document.value?.integrate ?? {};
  const plugs = spec.plugs ?? {};
  for (const plug of Object.keys(integrate))
    if (!Object.hasOwn(plugs, plug)) {
      const known = Object.keys(plugs);
      error(
        'PLUG_UNKNOWN',
        document.place(['integrate', plug], 'key'),
        `the app \`${appName}\` has no plug \`${plug}\``,
        `expected one of ${formatNameList(known)}`,
        didYouMean(plug, known).help,
      );
    }
  for (const [plug, wanted] of Object.entries(plugs))
    if (!wanted.optional && !Object.hasOwn(integrate, plug))
      error(
        'PLUG_MISSING',
        document.place(['integrate']),
        `the plug \`${plug}\` is not integrated`,
        `the app \`${appName}\` needs a stack that provides \`${wanted.interface}\``,
        `write \`integrate: { ${plug}: STACK }\``,
      );
  return diagnostics;
}
