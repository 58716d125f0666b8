// Finds the tools that deploy or update containers, which would fight with Windlass over the same projects.

import { asMap } from '../json.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import type { ComposeFiles, YamlMap } from './compose-files.ts';
import { type EngineSurvey, getImageName, listEngineProjects } from './engine-projects.ts';
import { getProjectId, type Project } from './project.ts';
import { substituteVariables } from './variables.ts';

export interface Manager {
  readonly tool: string;
  /** An updater replaces containers when their image changes; a deployer deploys Compose files. */
  readonly kind: 'deployer' | 'updater';
  /** The stack that declares it, or null for a container outside the repository. */
  readonly stack: string | null;
  /** The service, or the container and its node. */
  readonly name: string;
}

const TOOLS: readonly (readonly [RegExp, Manager['tool'], Manager['kind']])[] = [
  [/(?:^|\/)komodo(?:-core|-periphery)?$|mbecker20\/periphery$/, 'Komodo', 'deployer'],
  [/(?:^|\/)doco-cd$/, 'doco-cd', 'deployer'],
  [/(?:^|\/)swarm-cd$/, 'SwarmCD', 'deployer'],
  [/(?:^|\/)portainer(?:-[ce]e|\/agent)?$/, 'Portainer', 'deployer'],
  [/(?:^|\/)dockge$/, 'Dockge', 'deployer'],
  [/(?:^|\/)(?:dockhand|hawser)$/, 'Dockhand', 'deployer'],
  [/(?:ofkm|getarcaneapp)\/arcane(?:-headless)?$/, 'Arcane', 'deployer'],
  [/(?:^|\/)watchtower$/, 'Watchtower', 'updater'],
  [/(?:^|\/)ouroboros$/, 'Ouroboros', 'updater'],
  [/(?:containrrr|mazzolino)\/shepherd$/, 'Shepherd', 'updater'],
  [/shizunge\/gantry$/, 'Gantry', 'updater'],
  [/(?:^|\/)tugtainer$/, 'Tugtainer', 'updater'],
];
/**
 * The images of databases and socket proxies. In the project of a deploy or update tool, they count as part of that
 * tool.
 */
const COMPANION = /(?:^|\/)(?:mongo|ferretdb|postgres(?:-documentdb)?|(?:docker-)?socket-proxy)$/;
const MONITOR_ONLY = /--monitor-only(?!=false)|WATCHTOWER_MONITOR_ONLY\W+(?:true|1)/i;

function identify(image: string): Pick<Manager, 'tool' | 'kind'> | null {
  const [, tool, kind] = TOOLS.find(([pattern]) => pattern.test(getImageName(image))) ?? [];
  return tool && kind ? { tool, kind } : null;
}

/**
 * Finds the deploy and update tools among a project's services. `isDedicated` means that the project runs nothing but
 * those tools and their databases or socket proxies.
 */
export function findDeclaredManagers(
  compose: ComposeFiles,
  project: Project,
): { readonly managers: readonly Manager[]; readonly isDedicated: boolean } {
  const variables = compose.readProjectVariables(project);
  const getImage = (service: YamlMap): string => substituteVariables(String(service.image ?? ''), variables);
  const services = [...compose.listServices(project)];
  const managers = services.flatMap(([name, service]): Manager[] => {
    const found = identify(getImage(service));
    const settings = JSON.stringify([service.command, service.environment]);
    return found && !MONITOR_ONLY.test(settings) ? [{ ...found, stack: getProjectId(project), name }] : [];
  });
  const isPart = ([name, service]: (typeof services)[number]): boolean =>
    managers.some((manager) => manager.name === name) || COMPANION.test(getImageName(getImage(service)));
  return { managers, isDedicated: managers.length > 0 && services.every(isPart) };
}

/** The managers that run on an engine without being one of `declared`. */
export function findRunningManagers(
  surveys: readonly EngineSurvey[],
  declared: readonly Manager[],
): readonly Manager[] {
  return surveys.flatMap(({ node, workloads }) =>
    workloads.flatMap(({ name, image, isRunning }): Manager[] => {
      const found = isRunning ? identify(image) : null;
      if (!found || declared.some(({ tool }) => tool === found.tool)) return [];
      return [{ ...found, stack: null, name: `${name} on ${node}` }];
    }),
  );
}

/** False only if the project's engine has answered, and does not run the service. */
export function mayRun(
  { name, node = LOCAL_NODE }: Project,
  service: string,
  surveys: readonly EngineSurvey[],
): boolean {
  const survey = surveys.find((other) => other.node === node && other.problem === null);
  if (!survey) return true;
  return listEngineProjects(survey).some(
    (found) => found.name === name && found.isRunning && found.services.some((other) => other.name === service),
  );
}

/**
 * Switches off the other deploy and update tools in a project. A project that has other services too cannot be
 * suspended, so those tools get no replicas. A deployer that was not stopped stays, because it is often kept as a
 * viewer.
 */
export function switchOffManagers(compose: ComposeFiles, project: Project, surveys: readonly EngineSurvey[]): Project {
  const { managers, isDedicated } = findDeclaredManagers(compose, project);
  const unwanted = managers.filter(
    ({ kind, name }) => kind === 'updater' || (project.isOnEngine && !mayRun(project, name, surveys)),
  );
  if (project.origin === 'stack' || isDedicated || unwanted.length === 0) return project;
  const services = compose.listServices(project);
  const unscalable = unwanted.find(({ name }) => asMap(services.get(name)?.deploy).mode === 'global');
  if (unscalable) return { suspended: `it runs ${unscalable.tool}, which would fight with Windlass`, ...project };
  return { ...project, replicas: Object.fromEntries(unwanted.map(({ name }) => [name, 0])) };
}
