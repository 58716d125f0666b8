// Gives every project a valid name that is unique on its node. Named volumes carry the project name, so a renamed
// stack is always suspended.
import { basename } from '../spec/repository-path.ts';
import { getProjectId, type Project } from './project.ts';

const MAX_NAME_LENGTH = 63;
const ORIGINS_BY_PRIORITY: readonly Project['origin'][] = ['doco-cd', 'swarm-cd', 'komodo', 'default', 'file'];

export interface DuplicateName {
  readonly name: string;
  readonly projects: readonly { readonly file: string; readonly stack: string }[];
}

function rankProject({ origin, suspended, isOnEngine }: Project): number {
  if (origin === 'stack') return -2;
  if (isOnEngine) return -1;
  return suspended ? ORIGINS_BY_PRIORITY.length : ORIGINS_BY_PRIORITY.indexOf(origin);
}

interface NamedProjects {
  readonly projects: readonly Project[];
  readonly duplicates: readonly DuplicateName[];
}

export function assignUniqueNames(found: readonly Project[]): NamedProjects {
  const byNode = [...Map.groupBy(found, ({ node }) => node).values()].map(assignNamesOnNode);
  return {
    projects: byNode.flatMap(({ projects }) => projects),
    duplicates: byNode.flatMap(({ duplicates }) => duplicates),
  };
}

function assignNamesOnNode(found: readonly Project[]): NamedProjects {
  const taken = new Set(found.map(({ name }) => name));
  const projects: Project[] = [];
  const duplicates: DuplicateName[] = [];
  for (const name of [...taken]) {
    const group = found.filter((project) => project.name === name).sort((a, b) => rankProject(a) - rankProject(b));
    const isValid = name !== '' && name.length <= MAX_NAME_LENGTH;
    const named = group.map((project, index): Project => {
      if (project.origin === 'stack') return project;
      if (index > 0 || !isValid) {
        const problem = isValid ? 'another project also uses' : 'is not a valid stack name';
        const suspended = `renamed from "${name}", which ${problem}; under the new name it starts with empty named volumes`;
        return { ...project, name: reserveName(project, taken), suspended };
      }
      // If another project has an equal claim to the name, the running project may belong to either. Adopting it could
      // apply another host's definition to it.
      return group[1] && rankProject(group[1]) === rankProject(project)
        ? { suspended: `several projects are named "${name}"; check that this is the one on this host`, ...project }
        : project;
    });
    projects.push(...named);
    if (named.length > 1)
      duplicates.push({
        name,
        projects: named.map((project) => ({ file: project.files[0] ?? '', stack: getProjectId(project) })),
      });
  }
  return { projects, duplicates };
}

/** Takes the shortest unused name that the end of the project's path gives. */
function reserveName({ folder, files }: Project, taken: Set<string>): string {
  const stem = basename(files[0] ?? '').replace(/\.ya?ml$|(?:docker-)?compose/g, '');
  const parts = [...folder.split('/'), stem]
    .map((part) => (part.toLowerCase().match(/[a-z0-9]+/g) ?? []).join('-'))
    .filter((part) => part !== '');
  // `gitea.yml` names its project, while the `prod` of `compose.prod.yml` needs the folder.
  const minParts = basename(files[0] ?? '').includes('compose') ? 2 : 1;
  const options = parts.map((_, index) =>
    parts
      .slice(-index - minParts)
      .join('-')
      .slice(0, MAX_NAME_LENGTH - 6),
  );
  const base = options.find((option) => !taken.has(option)) ?? options[0] ?? 'project';
  let name = base;
  for (let suffix = 2; taken.has(name); suffix++) name = `${base}-${suffix}`;
  taken.add(name);
  return name;
}
