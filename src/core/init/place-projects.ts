// Chooses how each project is declared: by a `discover` glob alone, with a stack.yaml, or with a document in `stacks/`.
import { matchGlobs } from '../spec/glob.ts';
import { basename, dirname, join } from '../spec/repository-path.ts';
import { type ComposeFiles, DEFAULT_FILES } from './compose-files.ts';
import { chooseDiscoverGlobs } from './discover-globs.ts';
import type { NodeLayout } from './node-layout.ts';
import { getProjectId, type Project } from './project.ts';
import { isCentralDocument, needsDocument } from './stack-documents.ts';

/** A folder holds one discovered stack. Further projects, and those that no glob reaches, get a document in `stacks/`. */
export function placeProjects(
  compose: ComposeFiles,
  projects: readonly Project[],
  layout: NodeLayout,
): { readonly discover: readonly string[]; readonly documents: ReadonlyMap<Project, string> } {
  const isTaken = (stem: string): boolean => ['yaml', 'yml'].some((type) => compose.checkout.exists(`${stem}.${type}`));
  // A project whose Compose file another stack also loads needs its own Stack document. Without one, Windlass would
  // take it for a part of that other stack.
  const loaded = projects.flatMap((project) => compose.listParts(project).map(({ path }) => path));
  const isShared = ({ files: [main = ''] }: Project): boolean => loaded.indexOf(main) !== loaded.lastIndexOf(main);
  const needsOwnDocument = (project: Project): boolean =>
    project.node !== layout.findNode(project.folder) || isShared(project) || needsDocument(compose, project);
  const owners = new Map<string, Project>();
  for (const project of projects)
    if (project.document && !isCentralDocument(project.document)) owners.set(project.folder, project);
  for (const project of projects) {
    const { folder, document } = project;
    if (document || owners.has(folder) || compose.findSubmodule(folder)) continue;
    const canWrite = folder !== 'stacks' && !isTaken(join(folder, 'stack'));
    const hasSibling =
      !['default', 'doco-cd'].includes(project.origin) &&
      projects.some((other) => other !== project && other.folder === folder);
    if (!hasSibling && (canWrite || !needsOwnDocument(project))) owners.set(folder, project);
  }
  const markers = [...compose.paths].filter((path) => [...DEFAULT_FILES, '.env'].includes(basename(path)));
  const unwanted = [...new Set(markers.map(dirname))].filter(
    (folder) => !owners.has(folder) && !compose.findSubmodule(folder) && compose.findDefaultFiles(folder).length > 0,
  );
  const discover = chooseDiscoverGlobs([...owners.keys()], unwanted);
  const documents = new Map<Project, string>();
  for (const project of projects) {
    if (project.document) continue;
    if (owners.get(project.folder) !== project || !matchGlobs(discover, project.folder)) {
      let stem = `stacks/${getProjectId(project).replace('@', '.')}`;
      // `stacks/NAME.yaml` may exist already, or would be read as the settings of an existing folder `stacks/NAME`.
      if (isTaken(stem) || compose.checkout.exists(stem)) stem += '.stack';
      documents.set(project, `${stem}.yaml`);
    } else if (needsOwnDocument(project)) documents.set(project, join(project.folder, 'stack.yaml'));
  }
  return { discover, documents };
}
