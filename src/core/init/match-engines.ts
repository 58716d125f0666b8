// Matches the projects on the engines with those of the repository. What runs overrules what the files suggest.
import { LOCAL_NODE } from '../state/placement.ts';
import { formatStackId } from '../state/stack-id.ts';
import type { ComposeFiles } from './compose-files.ts';
import { type EngineProject, type EngineSurvey, listEngineProjects } from './engine-projects.ts';
import { compareServices, inferProfiles, type LocatedProject, locateProject } from './engine-settings.ts';
import { isDiscovered, type Note, type Project } from './project.ts';

/** A project on an engine that no stack stands for. */
export interface UnknownProject {
  readonly name: string;
  readonly node: string;
  readonly runtime: EngineProject['runtime'];
  readonly isRunning: boolean;
  /** Empty for a Swarm stack. */
  readonly folder: string;
}

/** A copy of the repository, other than this checkout, from which projects were started. */
export interface OtherCheckout {
  readonly node: string;
  readonly folder: string;
  readonly stacks: readonly string[];
}

export interface EngineMatches {
  readonly projects: readonly Project[];
  readonly notInGit: readonly UnknownProject[];
  readonly checkouts: readonly OtherCheckout[];
  readonly notes: readonly Note[];
}

interface Match {
  readonly found: EngineProject;
  /**
   * Where the project's files are in the repository, going by its labels. Null if only its name or its services match.
   */
  readonly located: LocatedProject | null;
  /** The projects of the repository that it can be, the likeliest first. */
  readonly bases: readonly Project[];
}

/** Keeps the items that pass `test`, or all if none does. */
function prefer<T>(items: readonly T[], test: (item: T) => boolean): readonly T[] {
  return items.some(test) ? items.filter(test) : items;
}

/** `guessNode` gives the node on which the repository alone would place a project. */
export function matchEngines(
  compose: ComposeFiles,
  declared: readonly Project[],
  surveys: readonly EngineSurvey[],
  guessNode: (project: Project) => string,
): EngineMatches {
  const found = surveys.flatMap(listEngineProjects);
  const matchAll = (projects: readonly Project[]): readonly Match[] =>
    dropOtherClones(
      compose,
      found.flatMap((project) => matchProject(compose, project, projects, guessNode) ?? []),
    );
  const aliases = findNodeAliases(matchAll(declared), surveys, guessNode);
  const placed = declared.map((project): Project => {
    const node = aliases.get(guessNode(project));
    return node === undefined || project.origin === 'stack' ? project : { ...project, node };
  });
  const matches = matchAll(placed);

  const notes: Note[] = [];
  const replaced = new Set<Project>();
  const matched = new Set<Project>();
  for (const match of matches) {
    const stack = formatStackId(match.found.name, match.found.node);
    const addNote = (text: string): void => void notes.push({ stack, text });
    const [base] = match.bases;
    if (base?.origin === 'stack' && (base.name === match.found.name || !isMatchedByName(base, matches))) {
      const files = match.located?.files ?? base.files;
      if (base.name !== match.found.name || files.join() !== base.files.join())
        addNote(`was started with ${files.join(', ')}; put this name and these files into ${base.document}`);
      if (!replaced.has(base)) matched.add({ ...base, isOnEngine: true });
      replaced.add(base);
      continue;
    }
    const isBase = base !== undefined && (isDiscovered(base) || base.name === match.found.name);
    const project = toProject(compose, match, isBase ? base : undefined, addNote);
    matched.add(project);
    if (isBase) replaced.add(base);
    for (const other of placed)
      if (isDiscovered(other) && project.files.includes(other.files[0] ?? '')) replaced.add(other);
  }
  return {
    projects: [...matched, ...placed.filter((project) => !replaced.has(project))],
    notInGit: found
      .filter((project) => !matches.some((match) => match.found === project))
      .map(({ name, node, runtime, isRunning, services }) => ({
        name,
        node,
        runtime,
        isRunning,
        folder: services[0]?.workingDir ?? '',
      })),
    checkouts: listOtherCheckouts(compose, matches),
    notes,
  };
}

const isMatchedByName = (project: Project, matches: readonly Match[]): boolean =>
  matches.some(({ found, bases }) => bases[0] === project && found.name === project.name);

const isFromThisCheckout = (compose: ComposeFiles, { found, located }: Match): boolean =>
  found.node === LOCAL_NODE && located !== null && compose.checkout.isRoot(located.root);

function matchProject(
  compose: ComposeFiles,
  found: EngineProject,
  projects: readonly Project[],
  guessNode: (project: Project) => string,
): Match | null {
  const hasName = ({ name }: Project): boolean => name === found.name;
  const isOnNode = (project: Project): boolean => guessNode(project) === found.node;
  const located = locateProject(compose, found);
  if (located) {
    const users = projects.filter((project) =>
      hasName(project)
        ? project.files.some((file) => located.files.includes(file))
        : project.files[0] === located.files[0],
    );
    const { sharesService, isAlike } = compareServices(compose, located, found.services);
    // Any project on this host may have a file that is named like the one in the repository's root.
    const isDistinctive = located.folder !== '' || located.isManagedClone || found.node !== LOCAL_NODE;
    const hasSameFiles = ({ files }: Project): boolean => files.join() === located.files.join();
    if (compose.checkout.isRoot(located.root) || (sharesService && users.some(hasName)) || (isAlike && isDistinctive))
      return { found, located, bases: prefer(prefer(prefer(users, hasName), isOnNode), hasSameFiles) };
  }
  const compare = (project: Project) => compareServices(compose, project, found.services);
  const possible = projects.filter(
    (project) => isOnNode(project) || guessNode(project) === LOCAL_NODE || project.origin === 'stack',
  );
  let bases: readonly Project[] = possible.filter((project) => hasName(project) && compare(project).sharesService);
  // A Swarm stack does not name its files, and its name is often in none of them.
  if (bases.length === 0 && found.runtime === 'swarm') bases = possible.filter((project) => compare(project).isEqual);
  bases = prefer(prefer(bases, isOnNode), (project) => compare(project).isEqual);
  return bases.length === 1 ? { found, located: null, bases } : null;
}

/**
 * Drops the matches of projects that were started from a second clone on this host while this checkout runs the same
 * file. Such a clone, perhaps for trials, is another installation with its own data.
 */
function dropOtherClones(compose: ComposeFiles, matches: readonly Match[]): readonly Match[] {
  const own = matches.filter((match) => isFromThisCheckout(compose, match));
  return matches.filter(
    (match) =>
      own.includes(match) ||
      match.found.node !== LOCAL_NODE ||
      match.bases.some((base) => !isDiscovered(base) && base.name === match.found.name) ||
      !own.some(({ located }) => located?.files[0] === (match.located ?? match.bases[0])?.files[0]),
  );
}

/**
 * Maps the node names that were guessed from the repository to the nodes on which those projects really run. A host's
 * folder or Komodo server may have another name than its node, as when `init` runs on that host.
 */
function findNodeAliases(
  matches: readonly Match[],
  surveys: readonly EngineSurvey[],
  guessNode: (project: Project) => string,
): ReadonlyMap<string, string> {
  const aliases = new Map<string, string>();
  for (const { node } of surveys) {
    const votes = matches
      .filter(({ found, bases }) => found.node === node && bases.length === 1)
      .flatMap(({ bases }) => bases.map(guessNode))
      .filter((guess) => guess !== LOCAL_NODE);
    const winner = votes.find((guess) => votes.filter((other) => other === guess).length * 2 > votes.length);
    if (winner !== undefined && !aliases.has(winner) && !surveys.some((survey) => survey.node === winner))
      aliases.set(winner, node);
  }
  return aliases;
}

function toProject(
  compose: ComposeFiles,
  { found, located }: Match,
  base: Project | undefined,
  addNote: (text: string) => void,
): Project {
  const { swarmSign: _guess, suspended: doubt, ...settings } = base ?? { folder: '', files: [], origin: 'engine' };
  const isImported = base !== undefined && !isDiscovered(base);
  let project: Project = { ...settings, name: found.name, node: found.node, isOnEngine: true };
  if (located) {
    const envFiles = located.envFiles ?? (isImported ? base.envFiles : undefined);
    project = { ...project, folder: located.folder, files: located.files, ...(envFiles ? { envFiles } : {}) };
    if (!isImported) located.notes.forEach(addNote);
  }
  const suspended =
    located?.suspended ??
    (isImported ? doubt : undefined) ??
    (found.isRunning ? undefined : 'its containers are stopped');
  if (suspended !== undefined) project = { ...project, suspended };
  if (found.runtime === 'swarm') {
    const [main = ''] = project.files;
    const isMainEnough =
      project.origin === 'default' && found.services.every(({ name }) => compose.parse(main).services.includes(name));
    // `docker stack deploy` reads no override file on its own.
    const files = isMainEnough && base?.swarmSign === undefined ? [main] : project.files;
    return { ...project, files, swarmSign: `it runs on the Swarm of ${found.node}` };
  }
  const { profiles, unexpected } = inferProfiles(compose, project, found);
  if (unexpected.length > 0) addNote(`its profiles would also start ${unexpected.join(', ')}`);
  return profiles ? { ...project, profiles } : project;
}

/** The checkout with the most projects comes first for each node, because a node has one overlay. */
function listOtherCheckouts(compose: ComposeFiles, matches: readonly Match[]): readonly OtherCheckout[] {
  const checkouts = new Map<string, OtherCheckout>();
  for (const match of matches) {
    if (match.located === null || isFromThisCheckout(compose, match)) continue;
    const { name, node } = match.found;
    const key = `${node} ${match.located.root}`;
    const stacks = [...(checkouts.get(key)?.stacks ?? []), formatStackId(name, node)];
    checkouts.set(key, { node, folder: match.located.root || '/', stacks });
  }
  return [...checkouts.values()].sort((a, b) => a.node.localeCompare(b.node) || b.stacks.length - a.stacks.length);
}
