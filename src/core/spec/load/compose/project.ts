// Reads one plain Compose project: its files, profiles and name, chosen as `docker compose` chooses them.
import { isWithin } from '../../../paths.ts';
import { splitEnvList } from '../../../render/interpolation.ts';
import type { TreeEntry } from '../../../state/listing.ts';
import type { Diagnostic, Place } from '../../diagnostic.ts';
import type { Layout, LoadedStack, UnusableEntry } from '../../loaded.ts';
import { dirname, join, resolvePath } from '../../repository-path.ts';
import { type Reading, readText } from '../batch-reads.ts';
import type { LoadContext } from '../context.ts';
import { isMissing, wholeFile } from '../diagnostics.ts';
import { COMPOSE_FILES, findTracked, normaliseName, OVERRIDE_FILES, STACK_NAME } from '../file-names.ts';
import { ComposeGraph } from './file-graph.ts';
import { ProjectEnvironment } from './project-environment.ts';
import { ProjectFiles } from './project-files.ts';
import type { Extension } from './scan.ts';

export interface PlacedPath {
  readonly path: string;
  readonly place: Place;
}

/** The equivalent of the working directory, flags and environment of a `docker compose` command. */
export interface ProjectOptions {
  readonly folder: string;
  readonly defaultName: string;
  readonly vars: Readonly<Record<string, unknown>>;
  /** Where problems with `vars` are reported. */
  readonly place: Place;
  readonly name?: string | undefined;
  readonly files?: readonly PlacedPath[] | undefined;
  readonly envFiles?: readonly PlacedPath[] | undefined;
  readonly profiles?: readonly string[] | undefined;
  /** Like `docker stack deploy`, reads an override file only if it is listed. */
  readonly isSwarm?: boolean;
  readonly isOverlayOnNode?: boolean;
}

export interface Project {
  readonly layout: Extract<Layout, { kind: 'compose' }>;
  /** The name that Compose gives it. */
  readonly name: string;
  /** The setting that gives it that name, for messages. Null if the name is the default. */
  readonly nameOrigin: string | null;
  /** The name that its tracked files spell out without variables or encryption. */
  readonly literalName: string | null;
  readonly isNameCertain: boolean;
  /** Whether the folder is a project only because an untracked env file sets COMPOSE_FILE. */
  readonly isHostSelected: boolean;
  readonly defaultedSettings?: LoadedStack['defaultedSettings'];
  /** Null if a file that may declare services was not read. */
  readonly services: readonly string[] | null;
  readonly includes: readonly string[];
  readonly variableIncludes: readonly string[];
  readonly readPaths: readonly string[];
  readonly binds: NonNullable<LoadedStack['binds']>;
  readonly extensions: Readonly<Record<string, Extension>>;
  /** Variables of the folder's `.env`, which Compose would miss because the first file is in another folder. */
  readonly environment: Readonly<Record<string, string>>;
  readonly entries: readonly TreeEntry[];
  readonly unusable: readonly UnusableEntry[];
  readonly submodules?: LoadedStack['submodules'];
  /** Identifies the content of `entries`, folders by their tree ID. */
  readonly identities: readonly string[];
  readonly diagnostics: readonly Diagnostic[];
}

type CachedProject = Pick<ProjectFiles, 'outside' | 'answers'> & { readonly project: Project | null };

/** Returns null if the folder holds no project. */
export function* readProject(ctx: LoadContext, options: ProjectOptions): Reading<Project | null> {
  const hasOverlay = ctx.input.hasOverlay ?? false;
  const key = `project ${JSON.stringify(options)} ${hasOverlay} ${ctx.projectTree.identity(options.folder)}`;
  const cached = ctx.getCached<CachedProject>(key);
  if (cached && (yield* isCurrent(ctx, cached))) return cached.project;
  const files = new ProjectFiles(ctx.projectTree, options.folder, hasOverlay, options.isOverlayOnNode);
  const project = yield* buildProject(files, options);
  ctx.cacheIfReadable(key, { project, outside: files.outside, answers: files.answers }, files.diagnostics);
  return project;
}

function* isCurrent({ projectTree: tree }: LoadContext, { outside, answers }: CachedProject): Reading<boolean> {
  for (const [path, identity] of outside) if (tree.identity(path) !== identity) return false;
  for (const [query, answer] of answers)
    if (JSON.stringify(yield* readText(query)) !== JSON.stringify(answer)) return false;
  return true;
}

function* buildProject(files: ProjectFiles, options: ProjectOptions): Reading<Project | null> {
  const { folder, place } = options;
  const environment = new ProjectEnvironment(files, options.vars);
  const dotenvPath = join(folder, '.env');
  const [dotenv] = options.envFiles ? [] : yield* environment.readFile(dotenvPath);
  if (dotenv) environment.envFiles.push(dotenv);
  for (const file of options.envFiles ?? [])
    environment.envFiles.push(...(yield* environment.readFile(file.path, file.place)));

  const selected = options.files ?? (yield* selectFiles(files, environment, options));
  // An unreadable overlay folder is no reason to assume a project where git shows no sign of one.
  const mayBeProject = dotenv || files.tree.entry(dotenvPath) || options.envFiles || options.vars.COMPOSE_FILE;
  if (selected.length === 0 && (files.diagnostics.length === 0 || !mayBeProject)) return null;
  for (const file of selected) files.add(file.path, file.place);
  const paths = selected.map(({ path }) => path);
  const directory = paths[0] === undefined ? folder : dirname(paths[0]);
  const publicValues = dotenv?.isTracked && !dotenv.isEncrypted ? dotenv.values : null;
  // If a tracked `.env` without `$` selects a Compose file in another folder, its values are passed as variables and
  // not as an env file. This must stay so, because the stack's `sourceDigest` is computed from that form.
  const passesDotenvAsVars =
    directory !== folder &&
    !options.files &&
    !!publicValues?.COMPOSE_FILE &&
    !Object.values(publicValues).some((value) => value.includes('$'));
  const readsBothDotenvs = directory !== folder && !options.envFiles && !passesDotenvAsVars;
  if (readsBothDotenvs) environment.envFiles.unshift(...(yield* environment.readFile(join(directory, '.env'))));

  const graph = new ComposeGraph(files);
  yield* graph.walk(paths, directory, selected[0]?.place ?? place);
  const named = options.name === undefined ? yield* readName(environment, graph, place) : null;
  const name = options.name ?? (named?.name || options.defaultName);
  const profiles = options.profiles ?? splitEnvList(yield* environment.readSetting('COMPOSE_PROFILES', place), ',');
  yield* graph.walkDeferred(environment, directory, name);
  const collected = yield* files.collect();
  for (const { path, diagnostic } of collected.unusable) {
    if ([...files.readPaths].some((read) => isWithin(read, path))) files.diagnostics.push(diagnostic);
    else if (path === dotenvPath && !options.envFiles)
      files.diagnostics.push({
        ...diagnostic,
        severity: 'warning',
        summary: `${path} is ignored: it is not a file of the repository`,
        help: 'list the file that it points to under `envFiles` in stack.yaml, or set the values under `vars`',
      });
  }

  const literalNames = graph.names.filter(({ text, place }) => !text.includes('$') && files.tree.entry(place.file));
  const listsEnvFiles = options.envFiles || (readsBothDotenvs && dotenv);
  return {
    layout: {
      kind: 'compose',
      directory,
      files: paths,
      profiles,
      ...(listsEnvFiles ? { envFiles: environment.envFiles.map(({ path }) => path) } : {}),
    },
    name,
    nameOrigin: named?.name ? named.origin : null,
    literalName:
      [publicValues?.COMPOSE_PROJECT_NAME, literalNames.at(-1)?.text].find((text) => STACK_NAME.test(text ?? '')) ??
      null,
    isNameCertain: environment.isCertain && graph.isNameCertain && paths.length > 0,
    isHostSelected:
      environment.findSource('COMPOSE_FILE')?.isTracked === false &&
      findTracked(files.tree, folder, COMPOSE_FILES).length === 0,
    ...(options.isOverlayOnNode
      ? { defaultedSettings: (['name', 'files'] as const).filter((key) => options[key] === undefined) }
      : {}),
    services: graph.hasAllServices ? [...graph.services] : null,
    includes: [...graph.includes],
    variableIncludes: [...graph.variableIncludes],
    readPaths: [...files.readPaths],
    binds: graph.binds,
    extensions: graph.extensions,
    environment: passesDotenvAsVars ? publicValues : {},
    ...collected,
    submodules: files.listPins(collected.entries),
    diagnostics: files.diagnostics,
  };
}

function* readName(
  environment: ProjectEnvironment,
  graph: ComposeGraph,
  place: Place,
): Reading<{ readonly name: string; readonly origin: string }> {
  const setting = yield* environment.readSetting('COMPOSE_PROJECT_NAME', place);
  const declared = graph.names.at(-1);
  if (setting !== '' || !declared) {
    const source = environment.findSource('COMPOSE_PROJECT_NAME');
    const file = source && `${source.isTracked ? '' : 'the untracked '}${source.path}`;
    return { name: setting, origin: `COMPOSE_PROJECT_NAME in ${file ?? `the \`vars\` of ${place.file}`}` };
  }
  const name = normaliseName(yield* environment.require(declared.text, declared.place));
  return { name, origin: `\`name:\` in ${declared.place.file}` };
}

/** The files of COMPOSE_FILE, or else the default file and its override. */
function* selectFiles(
  files: ProjectFiles,
  environment: ProjectEnvironment,
  { place: varsPlace, isSwarm = false }: ProjectOptions,
): Reading<PlacedPath[]> {
  const separator = (yield* environment.readSetting('COMPOSE_PATH_SEPARATOR', varsPlace)) || ':';
  const listed = splitEnvList(yield* environment.readSetting('COMPOSE_FILE', varsPlace), separator);
  if (listed.length === 0)
    return (yield* selectDefaultFiles(files, isSwarm)).map((path) => ({ path, place: wholeFile(path) }));
  const source = environment.findSource('COMPOSE_FILE');
  const place = source ? wholeFile(source.path) : varsPlace;
  return listed.flatMap((text) => {
    const path = resolvePath(files.folder, text);
    if (path !== null) return [{ path, place }];
    files.diagnostics.push({
      severity: 'error',
      code: 'PATH_OUTSIDE',
      summary: `COMPOSE_FILE names ${JSON.stringify(text)}, outside the repository`,
      detail: 'expected relative paths that stay inside the repository',
      place,
    });
    return [];
  });
}

function* selectDefaultFiles(files: ProjectFiles, isSwarm: boolean): Reading<string[]> {
  const [main, ...unused] = findTracked(files.tree, files.folder, COMPOSE_FILES);
  if (main === undefined) return [];
  if (unused.length > 0)
    files.diagnostics.push({
      severity: 'warning',
      code: 'COMPOSE_FILE_UNUSED',
      summary: `using ${main} and ignoring ${unused.join(' and ')}`,
      detail: 'like Docker Compose, Windlass uses only the first default file name that it finds in a folder',
      help: "remove or rename the unused files, or list the files in COMPOSE_FILE in the folder's `.env`",
      place: wholeFile(main),
    });
  if (isSwarm) {
    for (const path of findTracked(files.tree, files.folder, OVERRIDE_FILES))
      files.diagnostics.push({
        severity: 'warning',
        code: 'COMPOSE_FILE_UNUSED',
        summary: `using ${main} and ignoring ${path}`,
        detail: 'like `docker stack deploy`, a Swarm stack reads no override file by default',
        help: 'list the files to deploy under `files` in stack.yaml',
        place: wholeFile(path),
      });
    return [main];
  }
  for (const name of OVERRIDE_FILES) {
    const path = join(files.folder, name);
    if (files.tree.entry(path)?.mode.startsWith('100') || !isMissing((yield* files.read(path, wholeFile(path))).text))
      return [main, path];
  }
  return [main];
}
