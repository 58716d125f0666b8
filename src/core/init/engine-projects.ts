// What `windlass init` learns from an engine: the projects that exist there, as their labels describe them.
import { posix } from 'node:path';
import { NAMESPACE_LABEL } from '../swarm/objects.ts';

/** A container, or a service of a Swarm. It has no environment, so no secret can reach the files that `init` writes. */
export interface Workload {
  readonly kind: 'container' | 'service';
  readonly name: string;
  readonly image: string;
  readonly isRunning: boolean;
  readonly createdAtMs: number;
  readonly labels: Readonly<Record<string, string>>;
}

export interface EngineSurvey {
  readonly node: string;
  /** Why the engine gave no answer. Nothing is concluded about its projects then. */
  readonly problem: string | null;
  readonly workloads: readonly Workload[];
}

/** A service with the command line that created it. The paths are absolute, and empty on Swarm. */
export interface EngineService {
  readonly name: string;
  readonly image: string;
  readonly workingDir: string;
  readonly files: readonly string[];
  readonly envFiles: readonly string[];
}

export interface EngineProject {
  readonly node: string;
  readonly name: string;
  readonly runtime: 'compose' | 'swarm';
  readonly isRunning: boolean;
  /**
   * The project's services, the newest first. Stopped ones count only if none runs, because they may be left from an
   * earlier command.
   */
  readonly services: readonly EngineService[];
  /** The names of all services that exist on the engine, including the stopped ones. */
  readonly createdServices: ReadonlySet<string>;
}

const PROJECT_LABEL = 'com.docker.compose.project';

/** An image's repository, without its tag and Docker Hub's prefixes. */
export const getImageName = (image: string): string =>
  image.replace(/@.*|:[^/]*$/g, '').replace(/:[^/]*$|^(?:docker\.io\/)?(?:library\/)?/g, '');

export function listEngineProjects({ node, workloads }: EngineSurvey): readonly EngineProject[] {
  return (['compose', 'swarm'] as const).flatMap((runtime) => {
    const [kind, label] = runtime === 'compose' ? ['container', PROJECT_LABEL] : ['service', NAMESPACE_LABEL];
    const members = workloads
      .filter((workload) => workload.kind === kind && workload.labels[label] && !isForeign(workload))
      .sort((a, b) => b.createdAtMs - a.createdAtMs);
    const names = [...new Set(members.map(({ labels }) => labels[label] ?? ''))].sort();
    return names.map((name): EngineProject => {
      const all = members.filter(({ labels }) => labels[label] === name);
      const running = all.filter(({ isRunning }) => isRunning);
      return {
        node,
        name,
        runtime,
        isRunning: running.length > 0,
        services: (running.length > 0 ? running : all).map((workload) => toService(workload, name)),
        createdServices: new Set(all.map((workload) => toService(workload, name).name)),
      };
    });
  });
}

/**
 * Whether a container is a one-off run, or was not created by Compose. A container inherits the project label from an
 * image that Compose built, but not the labels for the config hash and the working directory.
 */
const isForeign = ({ kind, labels }: Workload): boolean =>
  kind === 'container' &&
  (labels['com.docker.compose.oneoff']?.toLowerCase() === 'true' ||
    !(labels['com.docker.compose.config-hash'] ?? labels[`${PROJECT_LABEL}.working_dir`]));

function toService({ kind, name, image, labels }: Workload, project: string): EngineService {
  if (kind === 'service')
    return { name: name.slice(project.length + 1), image, workingDir: '', files: [], envFiles: [] };
  const workingDir = labels[`${PROJECT_LABEL}.working_dir`] ?? '';
  // Compose 1 recorded the paths as they were typed.
  const readPaths = (label: string): readonly string[] =>
    (labels[`${PROJECT_LABEL}.${label}`] ?? '')
      .split(',')
      .flatMap((path) => (path === '' ? [] : posix.resolve('/', workingDir, path)));
  return {
    name: labels['com.docker.compose.service'] ?? '',
    image,
    workingDir,
    files: readPaths('config_files'),
    envFiles: readPaths('environment_file'),
  };
}
