// Recognises the projects that are written for `docker stack deploy`, and works out their stack names.
import { asMap } from '../json.ts';
import { normaliseName } from '../spec/load/file-names.ts';
import { basename, dirname } from '../spec/repository-path.ts';
import { findSwarmOnlyKeys } from '../swarm/translate/swarm-only-keys.ts';
import type { ComposeFiles } from './compose-files.ts';
import { listDeployCommands } from './deploy-commands.ts';
import type { Project, SkippedFile } from './project.ts';

const SWARM_FILE_NAME = /^docker-stack[._-]|(?:^|[._-])swarm[._-]/i;
const GENERIC_WORD = /^(?:docker|compose|stack|swarm|deploy|prod|production|ya?ml)$/i;

/** What shows that a file is written for Swarm; null if nothing does. */
function findSwarmSign(compose: ComposeFiles, file: string): string | null {
  for (const document of compose.parse(file).documents) {
    // Unlike Compose's output, a file may have null in place of a map.
    const services = Object.entries(asMap(document.services)).map(([name, service]) => [
      name,
      { deploy: asMap(asMap(service).deploy) },
    ]);
    const [finding] = findSwarmOnlyKeys({ ...document, services: Object.fromEntries(services) });
    if (finding) return `it sets ${finding.path.join('.')}`;
  }
  return SWARM_FILE_NAME.test(basename(file)) ? `its file is named ${basename(file)}` : null;
}

/** For a project whose name and files another tool has given. */
export function withSwarmSign(compose: ComposeFiles, project: Project): Project {
  const [swarmSign] = compose
    .listLoadedFiles(project.files, [])
    .flatMap(({ path }) => findSwarmSign(compose, path) ?? []);
  return swarmSign === undefined ? project : { ...project, swarmSign };
}

/** A default file beside a complete Swarm file of the same services is how that stack is run in development. */
export function findDevelopmentFiles(compose: ComposeFiles): readonly SkippedFile[] {
  const isSwarmFile = (file: string): boolean => findSwarmSign(compose, file) !== null;
  return [...compose.paths]
    .filter((file) => compose.isComposeFile(file) && compose.parse(file).isComplete && isSwarmFile(file))
    .flatMap((related) => {
      const defaults = compose.findDefaultFiles(dirname(related));
      const { services } = compose.parse(related);
      const own = defaults.flatMap((file) => compose.parse(file).services);
      const shared = own.filter((service) => services.includes(service));
      // A file that has only some of the services may be an override.
      if (defaults.some(isSwarmFile) || shared.length * 2 <= own.length) return [];
      return defaults.map((file): SkippedFile => ({ file, reason: 'development', related }));
    });
}

/** Also returns the override files, which `docker stack deploy` does not read on its own. */
export function markSwarmProjects(
  compose: ComposeFiles,
  found: { readonly projects: readonly Project[]; readonly skipped: readonly SkippedFile[] },
): { readonly projects: readonly Project[]; readonly skipped: readonly SkippedFile[] } {
  const commands = listDeployCommands(compose);
  const overrides: SkippedFile[] = [];
  const projects = found.projects.map((project): Project => {
    const [main = ''] = project.files;
    const own = commands.filter(({ files }) => files[0] === main);
    const script = own.find(({ isScript }) => isScript);
    const files = script?.files ?? (findSwarmSign(compose, main) ? [main] : project.files);
    const swarmSign = script
      ? `${script.source} deploys it with \`docker stack deploy\``
      : withSwarmSign(compose, { ...project, files }).swarmSign;
    if (swarmSign === undefined) return project;
    for (const file of project.files)
      if (!files.includes(file)) overrides.push({ file, reason: 'override', related: main });
    const names = [...new Set(own.filter(({ isScript }) => isScript || !script).flatMap(({ name }) => name ?? []))];
    return {
      ...project,
      name: names[0] ?? guessName(compose, project),
      files,
      swarmSign,
      ...(names.length > 1 ? { suspended: `the repository deploys it under several names: ${names.join(', ')}` } : {}),
    };
  });
  const used = new Set(projects.flatMap(({ files }) => files));
  return { projects, skipped: [...found.skipped, ...overrides].filter(({ file }) => !used.has(file)) };
}

/** `traefik.yml` is usually deployed as `traefik`, whatever its folder is called. */
function guessName(compose: ComposeFiles, { name, folder, files, origin }: Project): string {
  if (origin !== 'file' || compose.findDeclaredName(folder, files) !== '') return name;
  const words = basename(files[0] ?? '').split(/(?=[._-])/);
  const stem = words.filter((word) => !GENERIC_WORD.test(word.replace(/^[._-]/, ''))).join('');
  return normaliseName(stem) || name;
}
