// The last corrections to the projects before they are written: what must not start by itself, and what must not be copied.
import { join, resolvePath } from '../spec/repository-path.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import type { ComposeFiles } from './compose-files.ts';
import { findDeclaredManagers } from './managers.ts';
import { getProjectId, type Note, type Project } from './project.ts';
import { isSecretVariable, substituteVariables } from './variables.ts';

/**
 * Whether the project's engine is known not to have the project. `answered` are the nodes whose engines listed their
 * projects.
 */
export const isAbsent = ({ isOnEngine, node = LOCAL_NODE }: Project, answered: readonly string[]): boolean =>
  !isOnEngine && answered.includes(node);

/**
 * Suspends the projects that are only another deploy or update tool, and those that their engine does not have, because
 * a takeover must start nothing new. If no engine has any project, the hosts are new, and the absent projects are meant
 * to start.
 */
export function suspendUnwanted(
  compose: ComposeFiles,
  projects: readonly Project[],
  answered: readonly string[],
): readonly Project[] {
  const isAdoption = projects.some(({ isOnEngine }) => isOnEngine);
  return projects.map((project) => {
    if (project.origin === 'stack' || project.suspended) return project;
    const { managers, isDedicated } = findDeclaredManagers(compose, project);
    if (isDedicated) return { ...project, suspended: `it runs ${managers[0]?.tool}, which would fight with Windlass` };
    return isAdoption && isAbsent(project, answered) ? { ...project, suspended: 'it does not run' } : project;
  });
}

export function removeSecrets(projects: readonly Project[]): {
  readonly projects: readonly Project[];
  readonly notes: readonly Note[];
} {
  const notes: Note[] = [];
  const cleaned = projects.map((project): Project => {
    const { vars = {}, ...rest } = project;
    const secrets = Object.keys(vars).filter((name) => isSecretVariable(name, String(vars[name])));
    if (project.origin === 'stack' || secrets.length === 0) return project;
    const text = `values that look like secrets were not copied into \`vars\`: ${secrets.join(', ')}`;
    notes.push({ stack: getProjectId(project), text });
    const kept = Object.entries(vars).filter(([name]) => !secrets.includes(name));
    return kept.length > 0 ? { ...rest, vars: Object.fromEntries(kept) } : rest;
  });
  return { projects: cleaned, notes };
}

/** Turns Komodo's `after` into `dependsOn`. A suspended stack never becomes Ready, so nothing waits for one. */
export function linkDependencies(projects: readonly Project[]): readonly Project[] {
  return projects.map((project) => {
    const dependsOn = projects
      .filter(({ resource = '', suspended }) => project.after?.includes(resource) && !suspended)
      .map(({ name, node = LOCAL_NODE }) => (node === project.node ? name : `${name}@${node}`));
    return dependsOn.length > 0 ? { ...project, dependsOn } : project;
  });
}

/** Names the services that were switched off, and the files whose uncommitted edits a deploy would not see. */
export function listReviewNotes(compose: ComposeFiles, project: Project): readonly Note[] {
  const loaded = compose.listLoadedFiles(project.files, project.envFiles ?? [join(project.folder, '.env')]);
  const envFiles = loaded.flatMap(({ path, base, envFiles: own }) => [
    ...own,
    ...compose
      .parse(path)
      .references.filter(({ kind }) => kind === 'env_file')
      .flatMap(({ text }) => resolvePath(base, substituteVariables(text, compose.readVariables(own))) ?? []),
  ]);
  const listEdited = (paths: readonly string[]): string[] =>
    [...new Set(paths)].filter((path) => compose.checkout.isEdited(path));
  const switchedOff = project.origin === 'stack' || project.suspended ? [] : Object.keys(project.replicas ?? {});
  const submodules = new Set(loaded.flatMap(({ path }) => compose.findSubmodule(path) ?? []));
  return [
    ...[...submodules].map(
      (path) => `${path} is a submodule; the controller needs its prefix in \`sources[].submodules\``,
    ),
    ...switchedOff.map((service) => `${service} has 0 \`replicas\`, so its container is removed and not started again`),
    ...listEdited(loaded.map(({ path }) => path)).map((path) => `${path} was edited here; commit it`),
    ...listEdited(envFiles).map(
      (path) =>
        `${path} was edited here; commit it, or keep its values on this host by untracking it with \`git rm --cached\``,
    ),
  ].map((text) => ({ stack: getProjectId(project), text }));
}
