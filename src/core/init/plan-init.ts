// Plans `windlass init` for a repository that already has Compose projects: the files to write and the notes to print.
import { asMap } from '../json.ts';
import type { Diagnostic } from '../spec/diagnostic.ts';
import { matchGlobs } from '../spec/glob.ts';
import { basename, dirname, join } from '../spec/repository-path.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import { type Checkout, getUrlTail } from './checkout.ts';
import { ComposeFiles, DEFAULT_FILES } from './compose-files.ts';
import { chooseDiscoverGlobs } from './discover-globs.ts';
import { importDocoCd, type UnsupportedField } from './doco-cd.ts';
import { findProjects } from './find-projects.ts';
import { findMissingValues, type MissingValue } from './missing-values.ts';
import { NodeLayout } from './node-layout.ts';
import { getProjectId, type Project, type SkippedFile } from './project.ts';
import {
  formatDocument,
  formatStackDocument,
  isCentralDocument,
  needsDocument,
  readDeclaredStacks,
} from './stack-documents.ts';
import { importSwarmCd } from './swarm-cd.ts';
import { findDevelopmentFiles, markSwarmProjects, withSwarmSign } from './swarm-files.ts';
import { assignUniqueNames, type DuplicateName } from './unique-names.ts';

export interface InitReport {
  readonly stacks: readonly {
    readonly name: string;
    readonly files: readonly string[];
    readonly document: string | null;
    readonly suspended: string | null;
    /** Why it counts as a Swarm stack. Absent for a Compose project. */
    readonly swarm?: string;
  }[];
  readonly discover: readonly string[];
  /** The nodes that windlass.yaml must configure. */
  readonly nodes: readonly { readonly name: string; readonly context: string | null }[];
  readonly skipped: readonly SkippedFile[];
  readonly duplicates: readonly DuplicateName[];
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
# \`onDataLeft\` refuses a commit that would cut a service off from its data.
# \`windlass schema Fleet\` prints all keys.
`;

/** Null when the checkout has nothing to take over. With `singleNode`, every project is declared for the local node. */
export function planInit(checkout: Checkout, { singleNode = false } = {}): InitPlan | null {
  let compose = new ComposeFiles(checkout, checkout.tracked);
  // Right after `git init`, the projects are not tracked yet.
  if (![...compose.paths].some((path) => compose.isComposeFile(path)))
    compose = new ComposeFiles(checkout, [...checkout.tracked, ...checkout.untracked]);

  const existing = readDeclaredStacks(compose);
  const usesNodes = !singleNode && !isSingleNodeFleet(compose, existing);
  const doco = importDocoCd(compose, usesNodes);
  const swarmCd = importSwarmCd(compose);
  const unsupported = [...doco.unsupported, ...swarmCd.unsupported];
  const errors = [...doco.errors, ...swarmCd.errors];
  const imported = omitDeclared(
    [...doco.projects.map((project) => withSwarmSign(compose, project)), ...swarmCd.projects],
    existing,
  );
  const found = markSwarmProjects(
    compose,
    findProjects(compose, [...existing, ...imported], [...doco.destroyed, ...findDevelopmentFiles(compose)]),
  );
  const tool = doco.isRepositoryWide ? 'doco-cd' : swarmCd.projects.length > 0 ? 'SwarmCD' : null;
  const unplaced = [
    ...existing,
    ...imported,
    ...found.projects.map((project) =>
      tool ? { suspended: `the ${tool} configuration does not deploy it`, ...project } : project,
    ),
  ];
  const layout = new NodeLayout(usesNodes ? unplaced : []);
  const { projects, duplicates } = assignUniqueNames(
    unplaced.map((project) => ({
      ...project,
      node: project.node ?? layout.findNode(project.document ? dirname(project.document) : project.folder),
    })),
  );
  if ([projects, found.skipped, errors, unsupported].every((list) => list.length === 0)) return null;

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
  files.set(
    'fleet.yaml',
    FLEET_HEADER +
      formatDocument('Fleet', {
        name,
        discover,
        ...layout.toFleetFields(),
        defaults: { adopt: true, onDataLeft: 'refuse' },
      }),
  );
  const ownFiles = ['fleet.yaml', ...projects.flatMap(({ document }) => document ?? [])];
  const used = new Set(
    projects.flatMap((project) => compose.listLoadedFiles(project.files, [])).map(({ path }) => path),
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
          ...(project.swarmSign === undefined ? {} : { swarm: project.swarmSign }),
        }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
      discover,
      nodes: listNodes(projects),
      skipped: [...found.skipped, ...listUnseenFiles(compose).filter(({ file }) => !used.has(file))],
      duplicates,
      missing: findMissingValues(compose, projects),
      unsupported,
      errors,
    },
  };
}

/** A fleet that names no node may be deployed on the local one. Mapping its folders now would move those stacks. */
function isSingleNodeFleet(compose: ComposeFiles, existing: readonly Project[]): boolean {
  const file = ['fleet.yaml', 'fleet.yml'].find((path) => compose.checkout.exists(path));
  if (file === undefined) return false;
  const { nodes, nodeFolders } = asMap(compose.parse(file).documents[0]);
  return !nodes && !nodeFolders && existing.every(({ node = LOCAL_NODE }) => node === LOCAL_NODE);
}

function listNodes(projects: readonly Project[]): InitReport['nodes'] {
  const names = new Set(projects.flatMap(({ node = LOCAL_NODE }) => (node === LOCAL_NODE ? [] : [node])));
  return [...names].sort().map((name) => ({
    name,
    context: projects.find(({ node, context }) => node === name && context)?.context ?? null,
  }));
}

/** Each existing Stack document stands for one imported deployment of the same file, preferably the one with its name. */
function omitDeclared(imported: readonly Project[], existing: readonly Project[]): readonly Project[] {
  const remaining = new Set(imported);
  for (const stack of existing) {
    const matches = [...remaining].filter(({ files }) => files[0] === stack.files[0]);
    const named = matches.filter(({ name }) => name === stack.name);
    const match = named.find(({ node }) => node === stack.node) ?? named[0] ?? matches[0];
    if (match) remaining.delete(match);
  }
  return [...remaining];
}

/** A folder holds one discovered stack. Further projects, and those that no glob reaches, get a document in `stacks/`. */
function placeProjects(
  compose: ComposeFiles,
  projects: readonly Project[],
  layout: NodeLayout,
): { readonly discover: readonly string[]; readonly documents: ReadonlyMap<Project, string> } {
  const isTaken = (stem: string): boolean => ['yaml', 'yml'].some((type) => compose.checkout.exists(`${stem}.${type}`));
  const needsOwnDocument = (project: Project): boolean =>
    project.node !== layout.findNode(project.folder) || needsDocument(compose, project);
  const owners = new Map<string, Project>();
  for (const project of projects)
    if (project.document && !isCentralDocument(project.document)) owners.set(project.folder, project);
  for (const project of projects) {
    const { folder, document } = project;
    if (document || owners.has(folder)) continue;
    const canWrite = folder !== 'stacks' && !isTaken(join(folder, 'stack'));
    const hasSibling =
      ['file', 'swarm-cd'].includes(project.origin) &&
      projects.some((other) => other !== project && other.folder === folder);
    if (!hasSibling && (canWrite || !needsOwnDocument(project))) owners.set(folder, project);
  }
  const markers = [...compose.paths].filter((path) => [...DEFAULT_FILES, '.env'].includes(basename(path)));
  const unwanted = [...new Set(markers.map(dirname))].filter(
    (folder) => !owners.has(folder) && compose.findDefaultFiles(folder).length > 0,
  );
  const discover = chooseDiscoverGlobs([...owners.keys()], unwanted);
  const documents = new Map<Project, string>();
  for (const project of projects) {
    if (project.document) continue;
    if (owners.get(project.folder) !== project || !matchGlobs(discover, project.folder)) {
      let stem = `stacks/${getProjectId(project).replace('@', '.')}`;
      // The loader would pair the document with a folder of the same name.
      if (isTaken(stem) || compose.checkout.exists(stem)) stem += '.stack';
      documents.set(project, `${stem}.yaml`);
    } else if (needsOwnDocument(project)) documents.set(project, join(project.folder, 'stack.yaml'));
  }
  return { discover, documents };
}

/** Compose named an unnamed root project after this folder. The name is pinned unless the remote gives the same one. */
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
    ...checkout.submodules.map((file): SkippedFile => ({ file, reason: 'submodule' })),
  ];
}
