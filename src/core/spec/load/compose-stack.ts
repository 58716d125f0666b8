// Validates a stack that is a plain Compose project, with or without a Stack document.

import { checkReplayJobs } from '../../hook/replay-jobs.ts';
import { type Diagnostic, hasErrors } from '../diagnostic.ts';
import { hasDumpJobs } from '../kinds/backup.ts';
import { isStandalone, type Job } from '../kinds/job.ts';
import type { Stack } from '../kinds/stack.ts';
import type { LoadedStack } from '../loaded.ts';
import { basename, dirname, join } from '../repository-path.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import { checkHookActions, checkJobName, unknownServiceDiagnostic } from '../validate/check-hooks.ts';
import type { Project } from './compose/project.ts';
import type { Document, LoadContext } from './context.ts';
import type { Candidate, Declaration } from './declaration.ts';
import { filterWarnings } from './diagnostics.ts';
import { STACK_NAME, toStackId } from './file-names.ts';
import { checkSettings, digestSource, type StackSettings } from './settings.ts';

const getJobName = ({ file }: Document<'Job'>): string => basename(file).slice(0, -'.job.yaml'.length);

export function buildComposeStack(
  ctx: LoadContext,
  declaration: Declaration,
  project: Project,
  settings: StackSettings,
): Candidate {
  const { name, projectName, node, place, document, folder } = declaration;
  const { layout } = project;
  const diagnostics = [...declaration.diagnostics, ...project.diagnostics];
  if (!STACK_NAME.test(projectName)) {
    diagnostics.push({
      severity: 'error',
      code: 'NAME_INVALID',
      summary: `${JSON.stringify(projectName)} is not a valid stack name`,
      detail: 'expected lower-case letters, digits, `-` and `_`, at most 63, starting with a letter or digit',
      help: 'rename the folder, or write `name:` at the top of the Compose file',
      place,
    });
    const fallback = toStackId(layout.directory || 'root', node);
    return { ...declaration, name: projectName === '' ? fallback : name, stack: null, diagnostics };
  }
  const doc = document?.value;
  const jobs = new Map<string, Job>();
  for (const job of declaration.jobs) {
    const problems = checkJob(job, project);
    // An error in a job file must not stop the stack if nothing can run that job.
    const isUsed =
      doc?.hooks ||
      hasDumpJobs(doc?.backup ?? null) ||
      /^["']?(?:schedule|manual)\b/m.test(job.text ?? '') ||
      (job.value && isStandalone(job.value));
    diagnostics.push(
      ...problems.map((problem): Diagnostic => (isUsed ? problem : { ...problem, severity: 'warning' })),
    );
    if (job.value && (isUsed || !hasErrors(problems))) jobs.set(getJobName(job), job.value);
  }
  if (document && doc)
    diagnostics.push(
      ...checkHookActions(doc.hooks, new Set(declaration.jobs.map(getJobName)), jobs, document, project.services),
      ...checkSettings(doc, document, settings.runtime, declaration.jobs.map(getJobName)),
      ...checkAgainstProject(ctx, doc, document, project),
    );
  const vars = { ...project.environment, ...ctx.mergeVars(node, document) };
  const sourceDigest = digestSource([
    'compose',
    name,
    settings.node,
    settings.runtime,
    layout,
    project.identities,
    vars,
    settings.integrate,
    settings.ports,
    settings.replicas,
  ]);
  const stack: LoadedStack = {
    name,
    place,
    ...(!document && folder !== null && folder !== dirname(place.file) ? { folder } : {}),
    layout,
    files: project.entries,
    binds: project.binds,
    ...(project.unusable.length > 0 ? { unusable: project.unusable } : {}),
    ...(project.submodules ? { submodules: project.submodules } : {}),
    sourceDigest,
    vars,
    ...settings,
    hooks: (doc?.hooks ?? {}) as LoadedStack['hooks'],
    jobs: Object.fromEntries(jobs),
    extensions: project.extensions,
    ...(project.services ? { declaredServices: project.services } : {}),
    ...(project.defaultedSettings ? { defaultedSettings: project.defaultedSettings } : {}),
    warnings: filterWarnings(diagnostics),
  };
  const findJob = (job: string) => declaration.jobs.findLast((candidate) => getJobName(candidate) === job);
  diagnostics.push(...checkReplayJobs(stack, (job, key) => findJob(job)?.place([key], 'key') ?? place));
  return { ...declaration, stack, diagnostics };
}

function checkJob(job: Document<'Job'>, { services }: Project): readonly Diagnostic[] {
  if (!job.value) return job.diagnostics;
  const diagnostics = [...job.diagnostics, ...checkJobName(getJobName(job), job.value, job)];
  const { service } = job.value;
  if (service !== undefined && services && !services.includes(service))
    diagnostics.push(unknownServiceDiagnostic(service, services, job.place(['service']), 'error'));
  return diagnostics;
}

export const findBackupFile = ({ tree }: LoadContext, { layout }: Project): string | null =>
  tree.entry(join(layout.directory, 'backup.yaml'))?.path ?? null;

function checkAgainstProject(
  ctx: LoadContext,
  doc: Stack,
  document: Document<'Stack'>,
  project: Project,
): Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const stray = findBackupFile(ctx, project);
  if (stray !== null && !project.layout.files.includes(stray) && !project.includes.includes(stray))
    diagnostics.push({
      severity: 'warning',
      code: 'BACKUP_FILE_UNUSED',
      summary: `${stray} is ignored: only apps have a backup.yaml`,
      help: 'write its settings under `backup:` of stack.yaml',
      place: { file: stray, line: 1, column: 1 },
    });
  for (const key of ['ports', 'replicas', 'databases', 'ask'] as const)
    for (const service of Object.keys(doc[key] ?? {}))
      if (project.services && !project.services.includes(service))
        diagnostics.push({
          severity: 'error',
          code: 'SERVICE_UNKNOWN',
          summary: `unknown service \`${service}\` in \`${key}\``,
          detail: `expected one of ${formatNameList(project.services)}`,
          ...didYouMean(service, project.services),
          place: document.place([key, service], 'key'),
        });
  for (const [key, value] of Object.entries(doc.vars ?? {}))
    if (typeof value === 'object' && value !== null)
      diagnostics.push({
        severity: 'error',
        code: 'VAR_INVALID',
        summary: `wrong type for the variable \`${key}\``,
        detail: 'expected a string, a number, true or false: Compose cannot interpolate lists or maps',
        place: document.place(['vars', key]),
      });
  return diagnostics;
}
