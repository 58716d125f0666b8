// Enforces `service_healthy` for a dependency that is failing already, and that the deploy leaves running. Compose waits
// only for the services of its own call, which in a retry no longer include that dependency.
import { isOptionalDependency } from '../../../core/compose/optional-dependencies.ts';
import { listDependencies, type Stage, startsContainer } from '../../../core/diff/stages.ts';
import { isSameDefinition } from '../../../core/render/desired-digest.ts';
import type { ConvergeRun } from './converge-run.ts';

export interface GatedStage extends Stage {
  /** The failing services that must recover before the stage begins. */
  readonly awaited: readonly string[];
}

/** Puts the services that wait for a failing one last, because any other change may be what repairs it. */
export async function splitAtFailingDependencies(run: ConvergeRun, stage: Stage): Promise<readonly GatedStage[]> {
  const starting = [...stage.services].filter((name) => isStarted(run, name));
  const blocked = new Map<string, readonly string[]>();
  for (const name of starting) {
    const failing = await listFailingDependencies(run, name);
    if (failing.length > 0) blocked.set(name, failing);
  }
  if (blocked.size === 0) return [{ ...stage, awaited: [] }];
  const isLater = (name: string): boolean => listDependencies(run.desired, name).some((one) => blocked.has(one.name));
  const select = (isSelected: (name: string) => boolean, awaited: readonly string[]): GatedStage => ({
    services: new Set([...stage.services].filter(isSelected)),
    migrations: stage.migrations.filter(isSelected),
    awaited,
  });
  return [select((name) => !isLater(name), []), select(isLater, [...new Set([...blocked.values()].flat())])];
}

const isStarted = ({ changes }: ConvergeRun, name: string): boolean =>
  changes.some((change) => change.service === name && startsContainer(change));

async function listFailingDependencies(run: ConvergeRun, name: string): Promise<readonly string[]> {
  const own = run.containers.filter(({ service }) => service === name);
  const { diff, attempt, resolved } = run.evaluated;
  // The first attempt of a heal brings a service back at once, as Docker's restart policy would.
  const isRetry = attempt?.operation === 'heal' && (attempt.count > 1 || attempt.lastFault !== null);
  if (diff.situation === 'drift' && !isRetry && own.every(({ state }) => state !== 'created')) return [];
  const isRunning = own.some(({ state }) => state === 'running' || state === 'restarting');
  const isFailing = (dependency: string): boolean =>
    run.containers.some(
      ({ service, state, health }) =>
        service === dependency && (state === 'restarting' || health === 'unhealthy' || health === 'starting'),
    );
  const failing = run
    .getService(name)
    .dependsOn.filter(({ condition }) => condition === 'service_healthy')
    .map(({ service }) => service)
    .filter((service) => isFailing(service) && !isStarted(run, service))
    // A running service may be what overloads a dependency that was healthy before, so its fix must not wait.
    .filter((service) => !(isRunning && isAsDeployed(run, service)));
  if (failing.length === 0) return [];
  const project = await resolved.project(run.signal);
  return failing.filter((service) => !isOptionalDependency(project, name, service));
}

function isAsDeployed(run: ConvergeRun, name: string): boolean {
  const { applied, images } = run.evaluated;
  const deployed = applied?.desired.services.find((service) => service.name === name);
  return isSameDefinition(deployed, run.getService(name)) && !images.updates[name];
}
