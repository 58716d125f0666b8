// Lists the projects of a repository from its files alone: Stack documents, other tools' settings and Compose files.
import type { Diagnostic } from '../spec/diagnostic.ts';
import type { ComposeFiles } from './compose-files.ts';
import { listDeployCommands } from './deploy-commands.ts';
import { importDocoCd } from './doco-cd.ts';
import { findProjects } from './find-projects.ts';
import { importKomodo } from './komodo.ts';
import type { FoundProjects, Project, UnsupportedField } from './project.ts';
import { importSwarmCd } from './swarm-cd.ts';
import { findDevelopmentFiles, markSwarmProjects, withSwarmSigns } from './swarm-files.ts';

export interface RepositoryProjects extends FoundProjects {
  readonly unsupported: readonly UnsupportedField[];
  readonly errors: readonly Diagnostic[];
}

/** `nodes` are those of windlass.yaml, or null if every project is for this host. */
export function readProjects(
  compose: ComposeFiles,
  existing: readonly Project[],
  nodes: readonly string[] | null,
): RepositoryProjects {
  const doco = importDocoCd(compose, nodes !== null);
  const swarmCd = importSwarmCd(compose);
  const komodo = importKomodo(compose, nodes);
  const imported = omitDeclared(
    [...withSwarmSigns(compose, doco.projects), ...swarmCd.projects, ...komodo.projects],
    existing,
  );
  const commands = listDeployCommands(compose);
  const excluded = [...doco.destroyed, ...findDevelopmentFiles(compose)];
  const found = markSwarmProjects(
    compose,
    findProjects(compose, [...existing, ...imported], excluded, commands),
    commands,
  );
  const tools = { 'doco-cd': doco.isRepositoryWide, SwarmCD: swarmCd.projects[0], Komodo: komodo.projects[0] };
  const [tool] = Object.entries(tools).find(([, deploysRepository]) => deploysRepository) ?? [];
  const others = found.projects.map((project) =>
    tool ? { suspended: `the ${tool} configuration does not deploy it`, ...project } : project,
  );
  return {
    projects: [...existing, ...imported, ...others],
    skipped: found.skipped,
    unsupported: [doco, swarmCd, komodo].flatMap(({ unsupported }) => unsupported),
    errors: [doco, swarmCd, komodo].flatMap(({ errors }) => errors),
  };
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
