// Reads apps from the repository and from the bundled catalog. An invalid app is returned with its diagnostics.

import { isStrictlyWithin } from '../../paths.ts';
import type { TreeEntry } from '../../state/listing.ts';
import { type Diagnostic, hasErrors, sortDiagnostics } from '../diagnostic.ts';
import { FORMER_FILE } from '../former-apps.ts';
import { matchGlobs } from '../glob.ts';
import type { AppSpec } from '../kinds/app.ts';
import { checkBackupReferences } from '../kinds/backup.ts';
import type { Job } from '../kinds/job.ts';
import type { LoadedApp, LoadRequest, Text } from '../loaded.ts';
import { basename, join } from '../repository-path.ts';
import { checkVarDeclarations } from '../validate/app-vars.ts';
import { checkText } from '../validate/check-document.ts';
import { checkHookActions, checkJobName, JOB_SUFFIX } from '../validate/check-hooks.ts';
import { inspectTreeEntries } from '../validate/unsafe-entries.ts';
import type { Reading } from './batch-reads.ts';
import { unreadableFileDiagnostic } from './diagnostics.ts';
import { findComposeFile } from './file-names.ts';
import type { Tree } from './tree.ts';

export interface CatalogApp {
  readonly name: string;
  /** Null if the app has errors. */
  readonly app: LoadedApp | null;
  readonly spec: AppSpec | null;
  /** The entries under files/ that are copied into the project folder. */
  readonly files: readonly TreeEntry[];
  readonly jobs: ReadonlyMap<string, Job>;
  readonly diagnostics: readonly Diagnostic[];
}

/** Parses each `NAME.job.yaml` in `texts` and returns the jobs by name. */
export function readJobs(texts: ReadonlyMap<string, string>): {
  readonly jobs: ReadonlyMap<string, Job>;
  readonly diagnostics: readonly Diagnostic[];
} {
  const jobs = new Map<string, Job>();
  const diagnostics: Diagnostic[] = [];
  for (const [path, text] of texts) {
    if (!path.endsWith(JOB_SUFFIX)) continue;
    const checked = checkText('Job', path, text);
    diagnostics.push(...checked.diagnostics);
    const name = basename(path).slice(0, -JOB_SUFFIX.length);
    if (!checked.value) continue;
    diagnostics.push(...checkJobName(name, checked.value, checked));
    jobs.set(name, checked.value);
  }
  return { jobs, diagnostics };
}

interface Sources extends Pick<LoadedApp, 'former'> {
  readonly name: string;
  readonly origin: LoadedApp['origin'];
  readonly directory: string;
  readonly spec: string;
  readonly template: { readonly path: string; readonly text: string } | null;
  /** File contents by path, relative to the app's folder. */
  readonly texts: Readonly<Record<string, string>>;
  readonly entries: readonly TreeEntry[];
  readonly diagnostics: readonly Diagnostic[];
}

function assembleApp(sources: Sources): CatalogApp {
  const { name, directory } = sources;
  const file = join(directory, 'app.yaml');
  const checked = checkText('App', file, sources.spec);
  const jobTexts = new Map(Object.entries(sources.texts).map(([path, text]) => [join(directory, path), text]));
  const { jobs, diagnostics: jobErrors } = readJobs(jobTexts);
  const declared = new Set(
    Object.keys(sources.texts)
      .filter((path) => path.endsWith(JOB_SUFFIX))
      .map((path) => path.slice(0, -JOB_SUFFIX.length)),
  );
  const diagnostics: Diagnostic[] = [
    ...sources.diagnostics,
    ...checked.diagnostics,
    ...jobErrors,
    ...readBackup(sources, [...declared]),
  ];
  const spec = checked.value;
  if (spec) {
    if (spec.name !== undefined && spec.name !== name)
      diagnostics.push({
        severity: 'error',
        code: 'NAME_MISMATCH',
        summary: `the app name \`${spec.name}\` does not match its folder ${directory}`,
        detail: `expected \`${name}\``,
        place: checked.place(['name']),
      });
    for (const error of checkVarDeclarations(spec.vars ?? {}))
      diagnostics.push({
        severity: 'error',
        code: 'VAR_INVALID',
        summary: error.summary,
        detail: error.detail,
        place: checked.place(['vars', ...error.path]),
      });
    diagnostics.push(...checkHookActions(spec.hooks, declared, jobs, checked));
  }
  if (!sources.template)
    diagnostics.push({
      severity: 'error',
      code: 'TEMPLATE_MISSING',
      summary: `the app \`${name}\` has no template`,
      detail: `expected ${join(directory, 'compose.yaml')}`,
      place: { file, line: 0, column: 0 },
    });
  const globs = spec?.files;
  const files = globs
    ? sources.entries.filter((entry) => matchGlobs(globs, entry.path.slice(directory.length + 1)))
    : sources.entries;
  const all = sortDiagnostics(diagnostics);
  const app: LoadedApp | null =
    spec && sources.template && !hasErrors(all)
      ? {
          name,
          version: spec.version,
          origin: sources.origin,
          directory,
          spec,
          template: sources.template,
          texts: sources.texts,
          ...(sources.former?.length ? { former: sources.former } : {}),
        }
      : null;
  return { name, app, spec, files, jobs, diagnostics: all };
}

/** Service names are checked later, once the template has been rendered. */
function readBackup(
  { directory, texts }: Pick<Sources, 'directory' | 'texts'>,
  jobs: readonly string[],
): readonly Diagnostic[] {
  const text = texts['backup.yaml'];
  if (text === undefined) return [];
  const checked = checkText('Backup', join(directory, 'backup.yaml'), text);
  return checked.value === null
    ? checked.diagnostics
    : [...checked.diagnostics, ...checkBackupReferences(checked.value, { jobs, services: null }, checked.place)];
}

export const listFleetApps = (tree: Tree): readonly string[] =>
  [...tree.folders()]
    .filter((folder) => /^apps\/[^/]+$/.test(folder) && tree.entry(`${folder}/app.yaml`))
    .map(basename);

/** Reads the app in `apps/NAME` of the repository. */
export function* readFleetApp(tree: Tree, name: string): Reading<CatalogApp> {
  const directory = `apps/${name}`;
  const template = findComposeFile(tree, directory);
  const entries = tree.below(directory);
  const isText = (path: string) => !path.includes('/') && (path.endsWith(JOB_SUFFIX) || path === 'backup.yaml');
  const wanted = entries.map((entry) => entry.path).filter((path) => isText(path.slice(directory.length + 1)));
  const paths = [`${directory}/app.yaml`, ...(template === null ? [] : [template]), ...wanted];
  const read: ReadonlyMap<LoadRequest, Text> = yield paths;
  const diagnostics: Diagnostic[] = [];
  const getText = (path: string): string | null => {
    const entry = tree.entry(path);
    const isFile = entry?.mode === '100644' || entry?.mode === '100755';
    const text: Text = isFile ? (read.get(path) ?? { refused: 'missing' }) : { refused: 'not-a-file' };
    if (typeof text === 'string') return text;
    diagnostics.push(unreadableFileDiagnostic(path, text));
    return null;
  };
  const spec = getText(`${directory}/app.yaml`);
  const templateText = template === null ? null : getText(template);
  const texts: Record<string, string> = {};
  for (const path of wanted) {
    const text = getText(path);
    if (text !== null) texts[path.slice(directory.length + 1)] = text;
  }
  const files = entries.filter((entry) => entry.path.startsWith(`${directory}/files/`));
  const inspected = yield* inspectTreeEntries(files);
  diagnostics.push(...inspected.refusals);
  if (!/^[a-z0-9][a-z0-9_-]{0,62}$/.test(name))
    diagnostics.push({
      severity: 'error',
      code: 'NAME_INVALID',
      summary: `${JSON.stringify(name)} is not a valid app name`,
      detail: 'expected lower-case letters, digits, `-` and `_`',
      place: { file: `${directory}/app.yaml`, line: 0, column: 0 },
    });
  if (spec === null)
    return { name, app: null, spec: null, files: [], jobs: new Map(), diagnostics: sortDiagnostics(diagnostics) };
  return assembleApp({
    name,
    origin: 'fleet',
    directory,
    spec,
    template: template !== null && templateText !== null ? { path: template, text: templateText } : null,
    texts,
    entries: files,
    diagnostics,
  });
}

export const listBundledApps = (bundled: Readonly<Record<string, string>>): readonly string[] =>
  Object.keys(bundled).flatMap((path) => (/^[^/]+\/app\.yaml$/.test(path) ? [path.slice(0, path.indexOf('/'))] : []));

/** Reads an app that ships with Windlass. Its files have no git object IDs, so they are kept as text. */
export function readBundledApp(bundled: Readonly<Record<string, string>>, name: string): CatalogApp {
  const directory = `apps/${name}`;
  const texts: Record<string, string> = {};
  const former: Record<string, string>[] = [];
  for (const [path, text] of Object.entries(bundled)) {
    if (!isStrictlyWithin(path, name) || /^[^/]+\/(?:app\.yaml|compose\.yaml|README\.md)$/.test(path)) continue;
    const [, version, file] = FORMER_FILE.exec(path) ?? [];
    if (file === undefined) texts[path.slice(name.length + 1)] = text;
    else former[Number(version) - 1] = { ...former[Number(version) - 1], [file]: text };
  }
  const template = bundled[`${name}/compose.yaml`];
  return assembleApp({
    name,
    origin: 'bundled',
    directory,
    spec: bundled[`${name}/app.yaml`] ?? '',
    template: template === undefined ? null : { path: `${directory}/compose.yaml`, text: template },
    texts,
    former: former.filter(Boolean),
    entries: [],
    diagnostics: [],
  });
}
