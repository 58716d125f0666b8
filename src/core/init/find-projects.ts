// Sorts the Compose files of a repository into projects and files that are left out.
import { basename, dirname, join, resolvePath } from '../spec/repository-path.ts';
import { AddOns } from './add-ons.ts';
import { type ComposeFiles, DEFAULT_FILES, isOverrideFile } from './compose-files.ts';
import type { DeployCommand } from './deploy-commands.ts';
import { DEVELOPMENT_FILE, isExample, isRetired, SHARED_FOLDER } from './path-names.ts';
import type { FoundProjects, Project, SkippedFile } from './project.ts';
import { isCentralDocument } from './stack-documents.ts';
import { isSwarmFile } from './swarm-files.ts';

/** Finds the projects besides those in `declared`, and gives a reason for every Compose file that is in neither. */
export function findProjects(
  compose: ComposeFiles,
  declared: readonly Project[],
  excluded: readonly SkippedFile[],
  commands: readonly DeployCommand[],
): FoundProjects {
  const isAppTemplate = (path: string): boolean =>
    path.startsWith('apps/') && compose.paths.has(`apps/${path.split('/')[1]}/app.yaml`);
  const paths = [...compose.paths].filter((path) => !isAppTemplate(path) && compose.isComposeFile(path));
  const skipped = new Map(excluded.map((entry) => [entry.file, entry]));
  for (const file of paths.filter(isRetired)) skipped.set(file, { file, reason: 'retired' });
  for (const file of paths.filter(isExample)) skipped.set(file, { file, reason: 'example' });
  for (const file of listForeignFiles(compose, paths, declared)) skipped.set(file, { file, reason: 'submodule' });

  const candidates: Project[] = [];
  const used = new Set(declared.flatMap(({ files }) => files));
  const isFree = (file: string): boolean => !used.has(file) && !skipped.has(file);
  const add = (folder: string, files: readonly string[], origin: Project['origin']): void => {
    candidates.push({ name: compose.findProjectName(folder, files), folder, files, origin });
    for (const file of files) used.add(file);
  };
  const dotenvFiles = [...compose.paths].filter(
    (path) => basename(path) === '.env' && !isExample(path) && !isRetired(path),
  );
  for (const folder of new Set(['', ...[...paths, ...dotenvFiles].map(dirname).sort()])) {
    if (declared.some((project) => project.folder === folder && !isCentralDocument(project.document ?? ''))) continue;
    const files = compose.findDefaultFiles(folder);
    // Several folders may point COMPOSE_FILE at the same shared file, each with its own values.
    const isOwn = (file: string): boolean => dirname(file) === folder;
    if (skipped.has(files[0] ?? '') && files.every(isOwn)) continue;
    if (files.some((file) => isFree(file) || !isOwn(file))) add(folder, files, 'default');
  }
  const mainProjects = [...declared, ...candidates];
  for (const file of paths.filter(isFree)) {
    const main = mainProjects.find(({ folder }) => folder === dirname(file));
    const entry = classifyExtraFile(compose, file, main, paths, commands);
    if (entry) skipped.set(file, entry);
    else add(dirname(file), [file], 'file');
  }

  const fragments = findFragments(compose, [...declared, ...candidates]);
  const addOns = new AddOns(compose, paths, commands);
  for (const project of candidates) {
    const entry = addOns.classify(project);
    if (entry && !fragments.has(entry.file)) fragments.set(entry.file, entry);
  }
  const projects = candidates.filter(({ files }) => !fragments.has(files[0] ?? ''));
  const kept = new Set([...declared, ...projects].flatMap(({ files }) => files));
  return {
    projects,
    skipped: paths
      .filter((file) => !kept.has(file))
      .map((file) => fragments.get(file) ?? skipped.get(file) ?? { file, reason: 'fragment' }),
  };
}

/**
 * Lists the Compose files in submodules that are no projects of this fleet. A submodule holds at most one project, at
 * its top, and none if the fleet's own files use it. The projects that run on the engine can reveal others.
 */
function listForeignFiles(compose: ComposeFiles, paths: readonly string[], declared: readonly Project[]): string[] {
  const referenced = paths
    .filter((file) => !compose.findSubmodule(file))
    .flatMap((file) => compose.parse(file).references.flatMap(({ text }) => resolvePath(dirname(file), text) ?? []));
  const used = new Set(
    [...referenced, ...declared.flatMap(({ files }) => files)].map((path) => compose.findSubmodule(path)),
  );
  return paths.filter((file) => {
    const root = compose.findSubmodule(file);
    return root !== undefined && (used.has(root) || !compose.findDefaultFiles(root).includes(file));
  });
}

/** Why a file that Compose only reads with `-f` is not a project; null if it is one. */
function classifyExtraFile(
  compose: ComposeFiles,
  file: string,
  main: Project | undefined,
  paths: readonly string[],
  commands: readonly DeployCommand[],
): SkippedFile | null {
  const { documents, services, isComplete } = compose.parse(file);
  if (documents.length === 0) return { file, reason: 'unreadable' };
  const related = main?.files[0];
  if (main && related !== undefined) {
    if (DEFAULT_FILES.includes(basename(file))) return { file, reason: 'shadowed', related };
    const hasOwnName = isComplete && compose.findProjectName(main.folder, [file]) !== main.name && documents[0]?.name;
    const sharesService = compose.parse(related).services.some((service) => services.includes(service));
    if (isOverrideFile(file) || (sharesService && !hasOwnName)) return { file, reason: 'override', related };
    // Without a name of its own, Compose would start it as a part of the folder's project.
    const isDeployedAlone = isSwarmFile(compose, file) || commands.some(({ files }) => files[0] === file);
    const isAddOn = DEFAULT_FILES.includes(basename(related)) && isComplete && !hasOwnName && !isDeployedAlone;
    if (isAddOn && !DEVELOPMENT_FILE.test(basename(file))) return { file, reason: 'add-on', related };
  }
  if (!isComplete || isOverrideFile(file)) return { file, reason: 'fragment' };
  const isAlternative = (other: string): boolean => dirname(other) === dirname(file) && !DEVELOPMENT_FILE.test(other);
  return DEVELOPMENT_FILE.test(basename(file)) && paths.some(isAlternative) ? { file, reason: 'development' } : null;
}

function findFragments(compose: ComposeFiles, projects: readonly Project[]): Map<string, SkippedFile> {
  const fragments = new Map<string, SkippedFile>();
  for (const { files, folder, envFiles = [join(folder, '.env')] } of projects) {
    const [related = ''] = files;
    // Skipping known fragments keeps one project of an include cycle, so that `validate` reports the cycle.
    if (fragments.has(related)) continue;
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
