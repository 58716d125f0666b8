// Sorts the Compose files of a repository into projects and files that are left out.
import { basename, dirname, join } from '../spec/repository-path.ts';
import { type ComposeFiles, DEFAULT_FILES, isOverrideFile } from './compose-files.ts';
import type { Project, SkippedFile } from './project.ts';
import { isCentralDocument } from './stack-documents.ts';

const EXAMPLE_FOLDER =
  /^[._]*(?:examples?|samples?|templates?|skeleton|devcontainer|node_modules|testdata|fixtures|tests)_*$/i;
/** A project's own folder may have one of these names: `docs/compose.yaml` can be a wiki. */
const EXAMPLE_PARENT = /^(?:docs?|test|e2e|demos|vendor|\.github)$/i;
const EXAMPLE_FILE = /(?:^|[._-])(?:example|sample|template|tmpl|dist)[._-]/i;
const DEVELOPMENT_FILE = /(?:^|[._-])(?:dev|development|local|debug|test|ci|e2e)\.ya?ml$/i;
export const SHARED_FOLDER = /^[._]*(?:common|base|shared|lib|fragments?|includes?)$/i;
const RETIRED_PATH =
  /(?:^|\/)[._]*(?:archives?\/[^/]+|archived|deprecated|disabled|retired|unused|inactive|graveyard|old)\//i;

export function isExample(path: string): boolean {
  const folders = path.split('/').slice(0, -1);
  return (
    EXAMPLE_FILE.test(basename(path)) ||
    folders.some((name) => EXAMPLE_FOLDER.test(name)) ||
    folders.slice(0, -1).some((name) => EXAMPLE_PARENT.test(name))
  );
}

/** Finds the projects besides those in `declared`, and gives a reason for every Compose file that is in neither. */
export function findProjects(
  compose: ComposeFiles,
  declared: readonly Project[],
  excluded: readonly SkippedFile[],
): { readonly projects: readonly Project[]; readonly skipped: readonly SkippedFile[] } {
  const isAppTemplate = (path: string): boolean =>
    path.startsWith('apps/') && compose.paths.has(`apps/${path.split('/')[1]}/app.yaml`);
  const paths = [...compose.paths].filter((path) => !isAppTemplate(path) && compose.isComposeFile(path));
  const skipped = new Map(excluded.map((entry) => [entry.file, entry]));
  for (const file of paths.filter(isExample)) skipped.set(file, { file, reason: 'example' });

  const candidates: Project[] = [];
  const used = new Set(declared.flatMap(({ files }) => files));
  const isFree = (file: string): boolean => !used.has(file) && !skipped.has(file);
  const add = (folder: string, files: readonly string[], origin: Project['origin']): void => {
    const isRetired = RETIRED_PATH.test(files[0] ?? '');
    candidates.push({
      name: compose.findProjectName(folder, files),
      folder,
      files,
      origin,
      ...(isRetired ? { suspended: 'its folder name suggests that it is no longer in use' } : {}),
    });
    for (const file of files) used.add(file);
  };
  const dotenvFiles = [...compose.paths].filter((path) => basename(path) === '.env' && !isExample(path));
  for (const folder of new Set(['', ...[...paths, ...dotenvFiles].map(dirname).sort()])) {
    if (declared.some((project) => project.folder === folder && !isCentralDocument(project.document ?? ''))) continue;
    const files = compose.findDefaultFiles(folder);
    // Several folders may point COMPOSE_FILE at the same shared file, each with its own values.
    if (files.some((file) => isFree(file) || dirname(file) !== folder)) add(folder, files, 'default');
  }
  const mainProjects = [...declared, ...candidates];
  for (const file of paths.filter(isFree)) {
    const main = mainProjects.find(({ folder }) => folder === dirname(file));
    const entry = classifyExtraFile(compose, file, main, paths);
    if (entry) skipped.set(file, entry);
    else add(dirname(file), [file], 'file');
  }

  const fragments = findFragments(compose, [...declared, ...candidates]);
  const projects = candidates.filter(({ files }) => !fragments.has(files[0] ?? ''));
  const kept = new Set([...declared, ...projects].flatMap(({ files }) => files));
  return {
    projects,
    skipped: paths
      .filter((file) => !kept.has(file))
      .map((file) => fragments.get(file) ?? skipped.get(file) ?? { file, reason: 'fragment' }),
  };
}

/** Why a file that Compose only reads with `-f` is not a project; null if it is one. */
function classifyExtraFile(
  compose: ComposeFiles,
  file: string,
  main: Project | undefined,
  paths: readonly string[],
): SkippedFile | null {
  const { documents, services, isComplete } = compose.parse(file);
  if (documents.length === 0) return { file, reason: 'unreadable' };
  const related = main?.files[0];
  if (main && related !== undefined) {
    if (DEFAULT_FILES.includes(basename(file))) return { file, reason: 'shadowed', related };
    const hasOwnName = isComplete && compose.findProjectName(main.folder, [file]) !== main.name && documents[0]?.name;
    const sharesService = compose.parse(related).services.some((service) => services.includes(service));
    if (isOverrideFile(file) || (sharesService && !hasOwnName)) return { file, reason: 'override', related };
  }
  if (!isComplete || isOverrideFile(file)) return { file, reason: 'fragment' };
  const isAlternative = (other: string): boolean => dirname(other) === dirname(file) && !DEVELOPMENT_FILE.test(other);
  return DEVELOPMENT_FILE.test(basename(file)) && paths.some(isAlternative) ? { file, reason: 'development' } : null;
}

function findFragments(compose: ComposeFiles, projects: readonly Project[]): ReadonlyMap<string, SkippedFile> {
  const fragments = new Map<string, SkippedFile>();
  for (const { files, folder, envFiles = [join(folder, '.env')], suspended, origin } of projects) {
    const [related = ''] = files;
    // Skipping known fragments keeps one project of an include cycle, so that `validate` reports the cycle.
    if (fragments.has(related) || (origin !== 'stack' && suspended && RETIRED_PATH.test(related))) continue;
    for (const { path: file, via } of compose.listLoadedFiles(files, envFiles)) {
      if (files.includes(file)) continue;
      // A project stays a project when another one borrows a service definition from it.
      const isProject =
        DEFAULT_FILES.includes(basename(file)) &&
        compose.parse(file).isComplete &&
        !SHARED_FOLDER.test(basename(dirname(file))) &&
        (folder === dirname(file) || !file.startsWith(join(folder, '')));
      if (via === 'include') fragments.set(file, { file, reason: 'included', related });
      else if (!isProject) fragments.set(file, { file, reason: 'extended', related });
    }
  }
  return fragments;
}
