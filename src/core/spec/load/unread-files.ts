// Reports the files that were written for Windlass, but lie where it does not look, or have a name that it does not know.
import { isWithin } from '../../paths.ts';
import { matchGlob } from '../glob.ts';
import { basename, dirname, join } from '../repository-path.ts';
import { JOB_SUFFIX } from '../validate/check-hooks.ts';
import { batchReads, type Reading, readText } from './batch-reads.ts';
import { listFleetApps } from './catalog.ts';
import { findBackupFile } from './compose-stack.ts';
import type { LoadContext } from './context.ts';
import type { Declaration } from './declaration.ts';
import { wholeFile } from './diagnostics.ts';
import { findComposeFile } from './file-names.ts';
import { COMPOSE_LIKE, isLeftOut } from './skipped.ts';

/**
 * Limits how many YAML files are inspected, because a repository may hold thousands for other tools. Files whose names
 * suggest a Windlass document are read first.
 */
const MAX_FILES = 1_000;
/** The number of files that are read at once. It is small because their texts are in memory together. */
const BATCH_FILES = 50;
const YAML_FILE = /\.ya?ml$/i;
const JOB_NAME = /(?:^|[._/-])jobs?[._/-]/i;
const DOCUMENT_NAME = /(?:^|\/)(?:stack|fleet|app|backup)\.ya?ml$|^stacks\//i;

const ADVICE = new Map(
  Object.entries({
    Job: `name it NAME${JOB_SUFFIX}, and put it beside the Compose file or the stack.yaml of its stack, or for an app into apps/NAME/`,
    Stack:
      'name it stacks/NAME.yaml, or stack.yaml in a folder that `discover` in fleet.yaml matches and that has no other',
    Fleet: 'move its settings to the one fleet.yaml, at the root of the repository',
    App: 'name it apps/NAME/app.yaml',
    Backup: 'name it apps/NAME/backup.yaml, or move its settings under `backup` in a stack.yaml',
    Policy: 'create a policy with `windlass trust policy new`',
  }),
);
const REQUEST_KINDS = ['Restore', 'Recover', 'Clone', 'Move', 'Purge', 'Upgrade'];

export function* reportUnreadFiles(ctx: LoadContext, declarations: readonly Declaration[]): Reading<void> {
  // While fleet.yaml is invalid, it is not known which folders hold stacks.
  if (ctx.fleet && !ctx.fleet.value) return;
  const candidates = listCandidates(ctx, declarations);
  const kinds: string[] = [];
  for (let start = 0; start < candidates.length; start += BATCH_FILES)
    kinds.push(...(yield* batchReads(candidates.slice(start, start + BATCH_FILES).map((path) => readKind(ctx, path)))));
  for (const [index, path] of candidates.entries()) {
    const kind = kinds[index];
    // A windlass.yaml is read from the disk, never from a commit.
    if (!kind || kind === 'Controller' || isLeftOutWithProject(ctx, path)) continue;
    const advice = REQUEST_KINDS.includes(kind) ? 'create requests with `windlass request`' : ADVICE.get(kind);
    if (ctx.tree.entry(path)?.mode === '120000') report(ctx, path, 'it is a symbolic link', 'commit a regular file');
    else if (advice === undefined)
      report(ctx, path, 'it has no known `kind`', 'correct its `kind`, such as Stack or Job');
    else if (kind === 'Job' && isBesideProject(declarations, path))
      report(ctx, path, 'it lacks the header of a job', 'start it with `apiVersion: windlass/v1` and `kind: Job`');
    else report(ctx, path, `no ${kind} document is read under that name in that folder`, advice);
  }
  reportReplacedJobs(ctx, declarations);
}

/** A job in a stack's own folder replaces one of the same name beside its Compose file, which other stacks may use. */
function reportReplacedJobs(ctx: LoadContext, declarations: readonly Declaration[]): void {
  const selectUsed = ({ jobs }: Declaration) => new Map(jobs.map(({ file }) => [basename(file), file]));
  const used = new Set(declarations.flatMap((declaration) => [...selectUsed(declaration).values()]));
  for (const declaration of declarations)
    for (const { file } of declaration.jobs)
      if (!used.has(file) && !isLeftOut(ctx, file))
        report(
          ctx,
          file,
          `${selectUsed(declaration).get(basename(file))} takes its place`,
          'rename or remove one of the two',
        );
}

const isBesideProject = (declarations: readonly Declaration[], path: string): boolean =>
  path.endsWith(JOB_SUFFIX) && declarations.some(({ project }) => project?.layout.directory === dirname(path));

function report(ctx: LoadContext, path: string, reason: string, advice: string): void {
  if (ctx.diagnostics.some(({ place }) => place?.file === path)) return;
  ctx.diagnostics.push({
    severity: 'warning',
    code: 'FILE_IGNORED',
    summary: `${path} is ignored: ${reason}`,
    help: `${advice}; otherwise list it under \`leftOut\` in fleet.yaml`,
    place: wholeFile(path),
  });
}

function listCandidates(ctx: LoadContext, declarations: readonly Declaration[]): readonly string[] {
  const read = new Set(ctx.fleet ? [ctx.fleet.file] : []);
  const unsettled = new Set<string>();
  for (const { document, folder, jobs, project, diagnostics } of declarations) {
    const own = project ? [...project.layout.files, ...project.includes, findBackupFile(ctx, project)] : [];
    for (const file of [document?.file, ...jobs.map(({ file }) => file), ...own]) if (file) read.add(file);
    // An invalid Stack document may be the only reason why the jobs in its folder were not read.
    if (folder !== null && diagnostics.some(({ severity }) => severity === 'error')) unsettled.add(folder);
  }
  const apps = new Set(listFleetApps(ctx.tree).map((name) => `apps/${name}`));
  const isOfApp = (path: string): boolean =>
    apps.has(dirname(path)) && (path.endsWith(JOB_SUFFIX) || ['app.yaml', 'backup.yaml'].includes(basename(path)));
  const paths = ctx.tree.listing.entries.flatMap(({ path, mode }) => {
    if (mode === '160000' || !YAML_FILE.test(path) || read.has(path) || unsettled.has(dirname(path))) return [];
    // Requests and policies have checks of their own.
    const isChecked = isOfApp(path) || isWithin(path, 'requests') || isWithin(path, 'trust');
    return isChecked || (COMPOSE_LIKE.test(basename(path)) && !JOB_NAME.test(path)) ? [] : path;
  });
  const isTelling = (path: string): boolean => JOB_NAME.test(path) || DOCUMENT_NAME.test(path);
  return [...paths.filter(isTelling), ...paths.filter((path) => !isTelling(path))].slice(0, MAX_FILES);
}

/**
 * Whether a file needs no warning, because it or the project beside it is left out, excluded or reported as skipped.
 */
function isLeftOutWithProject(ctx: LoadContext, path: string): boolean {
  const folder = dirname(path);
  const project = findComposeFile(ctx.tree, folder) ?? join(folder, 'compose.yaml');
  const exclusions = ctx.fleet?.value?.discover?.filter((glob) => glob.startsWith('!')) ?? [];
  return (
    isLeftOut(ctx, path) ||
    isLeftOut(ctx, project) ||
    exclusions.some((glob) => matchGlob(glob.slice(1), folder)) ||
    ctx.diagnostics.some(({ code, place }) => code === 'PROJECT_SKIPPED' && place?.file === project)
  );
}

/** Returns the kind of Windlass document that the file seems to be, or '' for a file of another tool. */
function* readKind(ctx: LoadContext, path: string): Reading<string> {
  if (ctx.tree.entry(path)?.mode === '120000') return path.endsWith(JOB_SUFFIX) ? 'Job' : '';
  const key = `kind ${path} ${ctx.tree.identity(path)}`;
  const cached = ctx.getCached<string>(key);
  if (cached !== undefined) return cached;
  const text = yield* readText(path);
  const kind = typeof text === 'string' ? guessKind(path, text) : '';
  ctx.cacheIfReadable(key, kind, []);
  return kind;
}

/** The text is not parsed, because a file with a syntax error must be reported too. */
function guessKind(path: string, text: string): string {
  const start = /^\s*\{/.test(text) ? '[{,]\\s*' : '^';
  const readKey = (key: string): string | undefined =>
    new RegExp(`${start}["']?${key}["']?[ \\t]*:[ \\t]*["']?([\\w./-]{0,100})`, 'm').exec(text)?.[1];
  const [version, kind] = [readKey('apiVersion'), readKey('kind')];
  if (version !== undefined) return /^windlass\b/i.test(version) ? kind || 'unknown' : '';
  if (kind === 'Job' || (JOB_NAME.test(basename(path)) && readKey('service') !== undefined)) return 'Job';
  return '';
}
