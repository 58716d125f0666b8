// Recognises the projects that are deployed with `docker stack deploy`, and works out their stack names.
import { normaliseName } from '../spec/load/file-names.ts';
import { basename, dirname } from '../spec/repository-path.ts';
import type { ComposeFiles } from './compose-files.ts';
import type { DeployCommand } from './deploy-commands.ts';
import type { FoundProjects, Project, SkippedFile } from './project.ts';
import { weighRuntimeSigns } from './runtime-signs.ts';

const GENERIC_WORD = /^(?:docker|compose|stack|swarm|deploy|prod|production|ya?ml)$/i;
/**
 * How much the repository adds to a project's score for Swarm or Compose: a script that runs `docker compose up` counts
 * for Compose, and many other Swarm projects count for Swarm.
 */
const CONTEXT_WEIGHT = 3;

const weighProject = (compose: ComposeFiles, files: readonly string[]) =>
  weighRuntimeSigns(
    compose,
    compose.listLoadedFiles(files, []).map(({ path }) => path),
  );

export const isSwarmFile = (compose: ComposeFiles, file: string): boolean =>
  weighRuntimeSigns(compose, [file]).balance > 0;

/**
 * Sets `swarmSign`, the reason to treat a project as a Swarm stack, on each project whose files point to Swarm. The
 * other projects count as evidence too, because those of one repository tend to share a runtime.
 */
export function withSwarmSigns(
  compose: ComposeFiles,
  projects: readonly Project[],
  commands: readonly DeployCommand[] = [],
): readonly Project[] {
  const signs = projects.map(({ files }) => weighProject(compose, files));
  const count = signs.filter(({ balance }) => balance > 0).length;
  const bias = count > 1 && count * 3 >= projects.length ? CONTEXT_WEIGHT : 0;
  return projects.map((project, index) => {
    const { swarmSign = null, balance = 0 } = signs[index] ?? {};
    const isStartedByScript = commands.some(
      ({ runtime, isScript, files }) => runtime === 'compose' && isScript && files[0] === project.files[0],
    );
    const isSwarm = balance + (isStartedByScript ? -CONTEXT_WEIGHT : bias) > 0;
    return swarmSign !== null && isSwarm ? { ...project, swarmSign } : project;
  });
}

/** A default file beside a complete Swarm file of the same services is how that stack is run in development. */
export function findDevelopmentFiles(compose: ComposeFiles): readonly SkippedFile[] {
  return [...compose.paths]
    .filter((file) => compose.isComposeFile(file) && compose.parse(file).isComplete && isSwarmFile(compose, file))
    .flatMap((related) => {
      const defaults = compose.findDefaultFiles(dirname(related));
      const { services } = compose.parse(related);
      const own = defaults.flatMap((file) => compose.parse(file).services);
      const shared = own.filter((service) => services.includes(service));
      // A file that has only some of the services may be an override.
      if (defaults.some((file) => isSwarmFile(compose, file)) || shared.length * 2 <= own.length) return [];
      return defaults.map((file): SkippedFile => ({ file, reason: 'development', related }));
    });
}

/**
 * Marks and names the projects that are Swarm stacks. Their override files are returned as skipped, because `docker
 * stack deploy` does not read those on its own.
 */
export function markSwarmProjects(
  compose: ComposeFiles,
  found: FoundProjects,
  commands: readonly DeployCommand[],
): FoundProjects {
  const overrides: SkippedFile[] = [];
  // The override of a Swarm file is for development, so its keys say nothing.
  const weighed = found.projects.map((project) => {
    const [main = ''] = project.files;
    return isSwarmFile(compose, main) ? { ...project, files: [main] } : project;
  });
  const signed = withSwarmSigns(compose, weighed, commands);
  const projects = found.projects.map((project, index): Project => {
    const [main = ''] = project.files;
    const own = commands.filter(({ runtime, files }) => runtime === 'swarm' && files[0] === main);
    const script = own.find(({ isScript }) => isScript);
    const swarmSign = script ? `${script.source} deploys it with \`docker stack deploy\`` : signed[index]?.swarmSign;
    if (swarmSign === undefined) return suspendIfCandidate(compose, project, commands);
    const files = script?.files ?? signed[index]?.files ?? project.files;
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
  return { projects, skipped: [...found.skipped, ...overrides] };
}

/**
 * Suspends a project that a script may deploy to Swarm, until the operator has checked its `runtime`. Under the wrong
 * runtime, a second copy of it would start.
 */
function suspendIfCandidate(compose: ComposeFiles, project: Project, commands: readonly DeployCommand[]): Project {
  const [main = ''] = project.files;
  const loop = commands.find(({ candidates }) => candidates?.includes(main));
  if (!loop || commands.some(({ isScript, files }) => isScript && files[0] === main)) return project;
  const sign = `${loop.source} may deploy it with \`docker stack deploy\``;
  const suspended = `${sign}; check its \`runtime\``;
  if (weighProject(compose, project.files).balance < 0) return { ...project, suspended };
  return { ...project, name: guessName(compose, project), swarmSign: sign, suspended };
}

/** `traefik.yml` is usually deployed as `traefik`, whatever its folder is called. */
function guessName(compose: ComposeFiles, { name, folder, files, origin }: Project): string {
  if (origin !== 'file' || compose.findDeclaredName(folder, files) !== '') return name;
  const words = basename(files[0] ?? '').split(/(?=[._-])/);
  const stem = words.filter((word) => !GENERIC_WORD.test(word.replace(/^[._-]/, ''))).join('');
  return normaliseName(stem) || name;
}
