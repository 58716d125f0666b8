// Lists the `leftOut` entries of fleet.yaml: the files that `init` did not declare, and that the loader would warn about.
import { COMPOSE_LIKE } from '../spec/load/skipped.ts';
import { basename, dirname } from '../spec/repository-path.ts';
import type { ComposeFiles } from './compose-files.ts';
import type { Project } from './project.ts';
import { isCentralDocument } from './stack-documents.ts';

/** Lists files and not their folders, so that the loader still warns about a project that is added beside them. */
export function listLeftOut(
  compose: ComposeFiles,
  projects: readonly Project[],
  documents: ReadonlyMap<Project, string>,
): readonly string[] {
  const { checkout } = compose;
  const used = new Set(projects.flatMap(({ files }) => compose.listLoadedFiles(files, [])).map(({ path }) => path));
  const folders = new Set<string>();
  for (const project of projects) {
    const document = project.document ?? documents.get(project) ?? '';
    if (isCentralDocument(document)) used.add(document);
    else folders.add(project.folder);
  }
  const looksLikeProject = (path: string): boolean =>
    (COMPOSE_LIKE.test(basename(path)) && !folders.has(dirname(path))) ||
    ((isCentralDocument(path) || /^stack\.ya?ml$/.test(basename(path))) && compose.isComposeFile(path));
  const isLinkToFolder = (path: string): boolean => checkout.exists(`${path}/`);
  const files = [...compose.paths].filter(
    (path) => !used.has(path) && !compose.findSubmodule(path) && looksLikeProject(path),
  );
  const unused = checkout.submodules.filter((root) => ![...used].some((path) => compose.findSubmodule(path) === root));
  return [...files, ...unused, ...checkout.links.filter(isLinkToFolder)].sort();
}
