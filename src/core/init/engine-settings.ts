// Turns the labels of a project on an engine into the settings of a stack.
import { posix } from 'node:path';
import { isStrictlyWithin } from '../paths.ts';
import { splitEnvList } from '../render/interpolation.ts';
import { dirname, join } from '../spec/repository-path.ts';
import type { ComposeFiles } from './compose-files.ts';
import { type EngineProject, type EngineService, getImageName } from './engine-projects.ts';
import type { Project } from './project.ts';

/** Portainer, Komodo and doco-cd clone the repository to these places, and write their own env files there. */
const MANAGED_CLONE = /^\/data\/(?:compose\/\d+|[^/]+\.[^/]+\/)|\/komodo\/(?:stacks|repos)\//;
const TEMPORARY_FILE = /^\/(?:dev|proc|tmp)\//;

export interface LocatedProject extends Pick<Project, 'folder' | 'files' | 'envFiles' | 'suspended'> {
  /** The absolute path, on the project's host, of the checkout from which it was started. */
  readonly root: string;
  readonly isManagedClone: boolean;
  readonly notes: readonly string[];
}

/** The tracked Compose files with which an absolute path ends, the longest first. */
export function listTrackedEndings(compose: ComposeFiles, path: string): readonly string[] {
  const names = path.split('/').slice(1);
  return names.map((_, index) => names.slice(index).join('/')).filter((ending) => compose.paths.has(ending));
}

/**
 * Finds a running project's first Compose file in the repository, by the end of its path. The caller must still check
 * that it is the same file, and not only named alike.
 */
export function locateProject(compose: ComposeFiles, { services }: EngineProject): LocatedProject | null {
  const [newest] = services;
  const [main] = newest?.files ?? [];
  if (newest === undefined || main === undefined) return null;
  const roots = listTrackedEndings(compose, main).map((file) => main.slice(0, -file.length - 1));
  const root = roots.find((path) => compose.checkout.isRoot(path)) ?? roots[0];
  if (root === undefined) return null;
  const toRepository = (path: string): string | null =>
    isStrictlyWithin(path, root) ? path.slice(root.length + 1) : null;
  const folder = dirname(toRepository(main) ?? '');

  // `up` leaves unchanged containers alone, so older ones may name files that the last command did not.
  const paths = new Set(newest.files);
  const listFiles = (): string[] => [...paths].flatMap((path) => toRepository(path) ?? []);
  const commands = [newest];
  for (const service of services) {
    if (service.files.every((path) => paths.has(path))) continue;
    if (compose.listServices({ folder, files: listFiles() }).has(service.name)) continue;
    commands.push(service);
    for (const path of service.files) paths.add(path);
  }
  const outside = [...paths].find((path) => toRepository(path) === null);
  const otherDirectory = commands.find(({ workingDir }) => workingDir !== posix.dirname(main))?.workingDir;
  const suspended =
    outside !== undefined
      ? `it was also started with ${outside}, which is outside the repository`
      : otherDirectory && `its relative paths start at ${otherDirectory}, and would now start at its first file`;

  const isManagedClone = MANAGED_CLONE.test(`${root}/`);
  const notes: string[] = [];
  const envFiles = newest.envFiles.flatMap((path) => {
    const file = toRepository(path);
    if (file === null ? TEMPORARY_FILE.test(path) : isManagedClone && !compose.checkout.exists(file)) {
      notes.push(`was started with the generated env file ${path}, which is left out`);
      return [];
    }
    if (file === null) notes.push(`reads ${path}; add its folder to \`envFileDirectories\` in windlass.yaml`);
    return file ?? path;
  });
  return {
    root,
    isManagedClone,
    notes,
    folder,
    files: listFiles(),
    // Compose reads `.env` anyway, and would require the file if it were listed.
    ...(envFiles.some((path) => path !== join(folder, '.env')) ? { envFiles } : {}),
    ...(suspended ? { suspended } : {}),
  };
}

/** Compares the services on an engine with those that files define. An image that a variable chooses is not compared. */
export function compareServices(
  compose: ComposeFiles,
  project: Pick<Project, 'folder' | 'files'>,
  services: readonly EngineService[],
): { readonly sharesService: boolean; readonly isAlike: boolean; readonly isEqual: boolean } {
  const defined = compose.listServices(project);
  const shared = services.filter(({ name }) => defined.has(name));
  const verdicts = shared.flatMap(({ name, image }) => {
    const declared = getImageName(String(defined.get(name)?.image ?? '$'));
    return declared.includes('$') || image.startsWith('sha256:') ? [] : [declared === getImageName(image)];
  });
  const isAlike = shared.length * 2 > services.length && (verdicts.length === 0 || verdicts.includes(true));
  return {
    sharesService: shared.length > 0,
    isAlike,
    isEqual: isAlike && shared.length === services.length && shared.length === defined.size,
  };
}

/**
 * Infers the enabled profiles, which no container label names. For each service on the engine that needs a profile, it
 * adds the one that would start the fewest other services. Those other services are returned as `unexpected`.
 */
export function inferProfiles(
  compose: ComposeFiles,
  project: Project,
  { services, createdServices }: EngineProject,
): { readonly profiles: readonly string[] | undefined; readonly unexpected: readonly string[] } {
  const defined = compose.listServices(project);
  const listProfiles = (name: string): string[] => [defined.get(name)?.profiles ?? []].flat().map(String);
  const listUnexpected = (profile: string): string[] =>
    [...defined.keys()].filter((name) => listProfiles(name).includes(profile) && !createdServices.has(name));
  const enabled = project.profiles ?? splitEnvList(compose.readProjectVariables(project).get('COMPOSE_PROFILES'), ',');
  const added: string[] = [];
  for (const name of services.map((service) => service.name).sort()) {
    const options = listProfiles(name);
    if ([...enabled, ...added].some((profile) => profile === '*' || options.includes(profile))) continue;
    added.push(...options.sort((a, b) => listUnexpected(a).length - listUnexpected(b).length).slice(0, 1));
  }
  return {
    profiles: added.length > 0 ? [...enabled, ...added] : project.profiles,
    unexpected: [...new Set(added.flatMap(listUnexpected))],
  };
}
