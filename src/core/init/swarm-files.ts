// Recognises the projects that are written for `docker stack deploy`, and works out their stack names.
import { normaliseName } from '../spec/load/file-names.ts';
import { basename, dirname } from '../spec/repository-path.ts';
import { asMap, type ComposeFiles } from './compose-files.ts';
import { listDeployCommands } from './deploy-commands.ts';
import type { Project, SkippedFile } from './project.ts';

const SWARM_FILE_NAME = /^docker-stack[._-]|(?:^|[._-])swarm[._-]/i;
const GENERIC_WORD = /^(?:docker|compose|stack|swarm|deploy|prod|production|ya?ml)$/i;

/** What shows that a file is written for Swarm; null if nothing does. Compose honours the other `deploy` keys. */
function findSwarmSign(compose: ComposeFiles, file: string): string | null {
  for (const document of compose.parse(file).documents) {
    const listEntries = (section: string) => Object.values(asMap(document[section])).map(asMap);
    for (const deploy of listEntries('services').map((service) => asMap(service.deploy))) {
      const key = ['placement', 'labels', 'endpoint_mode'].find((name) => deploy[name]);
      if (key) return `it has \`deploy.${key}\``;
      if (/^global|-job$/.test(String(deploy.mode))) return `it has \`deploy.mode: ${deploy.mode}\``;
    }
    if (listEntries('networks').some(({ driver }) => driver === 'overlay')) return 'it has an overlay network';
    for (const section of ['secrets', 'configs'])
      if (listEntries(section).some(({ external }) => external)) return `it has external ${section}`;
  }
  return SWARM_FILE_NAME.test(basename(file)) ? `its file is named ${basename(file)}` : null;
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
    const signs = compose.listLoadedFiles(files, []).flatMap(({ path }) => findSwarmSign(compose, path) ?? []);
    const swarmSign = script ? `${script.source} deploys it with \`docker stack deploy\`` : signs[0];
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
