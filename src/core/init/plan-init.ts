// Plans `windlass init` for a repository that already has Compose projects: the files to write and the notes to print.

import { asMap, type UnknownMap } from '../json.ts';
import type { Diagnostic } from '../spec/diagnostic.ts';
import { dirname } from '../spec/repository-path.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import { type Checkout, getUrlTail } from './checkout.ts';
import { ComposeFiles } from './compose-files.ts';
import type { EngineSurvey } from './engine-projects.ts';
import { listLeftOut } from './left-out.ts';
import { findDeclaredManagers, findRunningManagers, type Manager, mayRun, switchOffManagers } from './managers.ts';
import { matchEngines, type OtherCheckout, type UnknownProject } from './match-engines.ts';
import { findMissingValues, type MissingValue } from './missing-values.ts';
import { NodeLayout } from './node-layout.ts';
import { placeProjects } from './place-projects.ts';
import {
  type FoundProjects,
  getProjectId,
  type Note,
  type Project,
  type SkippedFile,
  type UnsupportedField,
} from './project.ts';
import { readProjects } from './read-projects.ts';
import { isAbsent, linkDependencies, listReviewNotes, removeSecrets, suspendUnwanted } from './review-projects.ts';
import { formatDocument, formatStackDocument, readDeclaredStacks } from './stack-documents.ts';
import { assignUniqueNames, type DuplicateName } from './unique-names.ts';

export interface InitReport {
  readonly stacks: readonly {
    readonly name: string;
    readonly files: readonly string[];
    readonly document: string | null;
    readonly suspended: string | null;
    /** Set if the stack's containers or Swarm services were found on an engine. */
    readonly onEngine?: true;
    /** Why it counts as a Swarm stack. Absent for a Compose project. */
    readonly swarm?: string;
  }[];
  readonly discover: readonly string[];
  /** The nodes that windlass.yaml does not configure yet. */
  readonly nodes: readonly { readonly name: string; readonly context: string | null }[];
  readonly skipped: readonly SkippedFile[];
  readonly duplicates: readonly DuplicateName[];
  /** The engines that were asked. `problem` is null for one that answered. */
  readonly engines: readonly Pick<EngineSurvey, 'node' | 'problem'>[];
  readonly notInGit: readonly UnknownProject[];
  /** The stacks of which their node's engine has nothing. */
  readonly notRunning: readonly string[];
  readonly checkouts: readonly OtherCheckout[];
  readonly managers: readonly Manager[];
  readonly notes: readonly Note[];
  readonly missing: readonly MissingValue[];
  readonly unsupported: readonly UnsupportedField[];
  /** Nothing may be written if there is an error, because the project names would be guesses. */
  readonly errors: readonly Diagnostic[];
}

export interface InitPlan {
  /** Path → text. fleet.yaml comes last, so that an interrupted run can be repeated. */
  readonly files: ReadonlyMap<string, string>;
  /** Existing files that have to be committed along with the new ones. */
  readonly uncommitted: readonly string[];
  readonly report: InitReport;
}

const FLEET_HEADER = `# \`discover\` lists the folders that hold stacks. \`adopt\` lets Windlass take over projects that already run.
# \`windlass schema Fleet\` prints all keys.
`;

export interface InitOptions {
  /** Declares every project for the local node. */
  readonly singleNode?: boolean;
  readonly engines?: readonly EngineSurvey[];
}

/** Null when the checkout has nothing to take over. */
export function planInit(checkout: Checkout, { singleNode = false, engines = [] }: InitOptions = {}): InitPlan | null {
  let compose = new ComposeFiles(checkout, checkout.tracked);
  // Right after `git init`, the projects are not tracked yet.
  if (![...compose.paths].some((path) => compose.isComposeFile(path)))
    compose = new ComposeFiles(checkout, [...checkout.tracked, ...checkout.untracked]);

  const existing = readDeclaredStacks(compose);
  const fleet = readFleet(compose);
  const usesNodes = !singleNode && !isSingleNodeFleet(fleet, existing);
  const configured = engines.map(({ node }) => node);
  const { unsupported, errors, ...declared } = readProjects(compose, existing, usesNodes ? configured : null);
  const createLayout = (projects: readonly Project[]) =>
    new NodeLayout(usesNodes ? projects : [], readNodeFolders(fleet));
  const guessed = createLayout(declared.projects);
  const matches = matchEngines(compose, declared.projects, engines, (project) => guessed.findProjectNode(project));
  const layout = createLayout(matches.projects);
  const named = assignUniqueNames(
    matches.projects.map((project) => ({ ...project, node: layout.findProjectNode(project) })),
  );
  const answered = engines.flatMap(({ node, problem }) => (problem === null ? node : []));
  // In an existing fleet, a project without a document is a stack already.
  const reviewed = removeSecrets(
    fleet
      ? named.projects
      : suspendUnwanted(compose, named.projects, answered).map((project) =>
          switchOffManagers(compose, project, engines),
        ),
  );
  const projects = linkDependencies(reviewed.projects);
  if ([projects, declared.skipped, errors, unsupported].every((list) => list.length === 0)) return null;

  const { discover, documents } = placeProjects(compose, projects, layout);
  const files = new Map(
    [...documents].map(([project, path]) => [
      path,
      formatStackDocument(compose, project, path, layout.findNode(dirname(path))),
    ]),
  );
  const name = findRootName(
    compose,
    projects.filter((project) => !project.document && !documents.has(project)),
  );
  const leftOut = listLeftOut(compose, projects, documents);
  files.set(
    'fleet.yaml',
    FLEET_HEADER +
      formatDocument('Fleet', {
        name,
        discover,
        ...layout.toFleetFields(),
        defaults: { adopt: true },
        leftOut: leftOut.length > 0 ? leftOut : undefined,
      }),
  );
  const ownFiles = ['fleet.yaml', ...projects.flatMap(({ document }) => document ?? [])];
  const used = new Set(
    projects.flatMap((project) => compose.listLoadedFiles(project.files, [])).map(({ path }) => path),
  );
  const managers = projects.flatMap((project) =>
    findDeclaredManagers(compose, project).managers.filter(
      ({ name }) => mayRun(project, name, engines) || (!project.suspended && project.replicas?.[name] !== 0),
    ),
  );
  return {
    files,
    uncommitted: checkout.untracked.filter(
      (path) => ownFiles.includes(path) || (used.has(path) && compose.paths.has(path)),
    ),
    report: {
      stacks: projects
        .map((project) => ({
          name: getProjectId(project),
          files: project.files,
          document: project.document ?? documents.get(project) ?? null,
          suspended: project.suspended ?? null,
          ...(project.isOnEngine ? { onEngine: true as const } : {}),
          ...(project.swarmSign === undefined ? {} : { swarm: project.swarmSign }),
        }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
      discover,
      nodes: listNodes(projects, configured),
      skipped: [...listSkipped(declared, projects), ...listUnseenFiles(compose).filter(({ file }) => !used.has(file))],
      duplicates: named.duplicates,
      engines: engines.map(({ node, problem }) => ({ node, problem })),
      notInGit: matches.notInGit,
      notRunning: projects
        .filter((project) => isAbsent(project, answered))
        .map(getProjectId)
        .sort(),
      checkouts: matches.checkouts,
      managers: [...managers, ...findRunningManagers(engines, managers)],
      notes: [...matches.notes, ...reviewed.notes, ...projects.flatMap((project) => listReviewNotes(compose, project))],
      missing: findMissingValues(compose, projects),
      unsupported,
      errors,
    },
  };
}

function readFleet(compose: ComposeFiles): UnknownMap | null {
  const file = ['fleet.yaml', 'fleet.yml'].find((path) => compose.checkout.exists(path));
  return file === undefined ? null : asMap(compose.parse(file).documents[0]);
}

/**
 * Whether an existing fleet names no node. It may be deployed on the local node already, and assigning its folders to
 * nodes now would move those stacks.
 */
const isSingleNodeFleet = (fleet: UnknownMap | null, existing: readonly Project[]): boolean =>
  fleet !== null &&
  !fleet.nodes &&
  !fleet.nodeFolders &&
  existing.every(({ node = LOCAL_NODE }) => node === LOCAL_NODE);

function readNodeFolders(fleet: UnknownMap | null): ReadonlyMap<string, string> {
  return new Map(
    Object.entries(asMap(fleet?.nodes)).flatMap(([node, settings]) =>
      [asMap(settings).folders ?? []].flat().map((folder) => [String(folder).replace(/\/$/, ''), node] as const),
    ),
  );
}

function listNodes(projects: readonly Project[], configured: readonly string[]): InitReport['nodes'] {
  const names = new Set(projects.map(({ node = LOCAL_NODE }) => node));
  return [...names]
    .filter((name) => name !== LOCAL_NODE && !configured.includes(name))
    .sort()
    .map((name) => ({
      name,
      context: projects.find(({ node, context }) => node === name && context)?.context ?? null,
    }));
}

/** The files that no stack lists, among them the override that a project runs without. */
function listSkipped(declared: FoundProjects, projects: readonly Project[]): readonly SkippedFile[] {
  const listed = new Set(projects.flatMap(({ files }) => files));
  const overrides = declared.projects.flatMap(({ files: [related = '', ...others] }) =>
    others.map((file): SkippedFile => ({ file, reason: 'override', related })),
  );
  const byFile = new Map([...declared.skipped, ...overrides].map((entry) => [entry.file, entry]));
  return [...byFile.values()].filter(({ file }) => !listed.has(file));
}

/**
 * Returns the `name` for fleet.yaml that keeps the name of an unnamed project in the repository's root, which Compose
 * named after the checkout's folder. Returns undefined if there is none, or if the remote's URL gives the same name.
 */
function findRootName(compose: ComposeFiles, projects: readonly Project[]): string | undefined {
  const root = projects.find(({ folder, files }) => folder === '' && compose.findDeclaredName('', files) === '');
  return root?.name === getUrlTail(compose.checkout.originUrl ?? '', 1) ? undefined : root?.name;
}

/** Files that may belong to a project, but that the commit does not hold or that cannot be read. */
function listUnseenFiles(compose: ComposeFiles): readonly SkippedFile[] {
  const { checkout, paths } = compose;
  const untracked = checkout.untracked.filter((file) => !paths.has(file) && compose.isComposeFile(file));
  const unreadable = [...paths].filter(
    (file) => /\.ya?ml$/.test(file) && typeof checkout.read(file) !== 'string' && !compose.isComposeFile(file),
  );
  return [
    ...untracked.map((file): SkippedFile => ({ file, reason: 'untracked' })),
    ...unreadable.map((file): SkippedFile => ({ file, reason: 'unreadable' })),
    ...checkout.submodules
      .filter((root) => !checkout.exists(`${root}/.git`))
      .map((file): SkippedFile => ({ file, reason: 'submodule' })),
  ];
}
