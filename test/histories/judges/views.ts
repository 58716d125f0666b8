// Reads what a project's containers see from inside, and compares two such views (G1).
import type { Project } from '../model/project.ts';
import { VERSION } from '../model/scripts.ts';
import { type Container, type Engine, getService, isRunning } from '../system/engine.ts';
import { Violation } from './violation.ts';

export interface ContainerView {
  readonly id: string;
  readonly service: string;
  readonly createdMs: number;
  /** Compose's hash of the service's definition. */
  readonly definition: string;
  /** What the container sees, or null if it is a server that does not answer. */
  readonly sight: string | null;
  /** What a job that inherits from this container would log. */
  readonly version: string;
}

export type View = readonly ContainerView[];

const PROBE = `${VERSION}; see; echo "$loaded" | sed 's/^/at its start: /'; ip -o -4 address | grep -o '10[.0-9]*/24'`;

export async function readView(engine: Engine, name: string, project: Project): Promise<View> {
  const oneShots = project.services.filter(({ isOneShot }) => isOneShot).map((service) => service.name);
  const containers = await engine.listContainers(name);
  return Promise.all(
    containers.map(async (container) => {
      const service = getService(container);
      const details = await engine.get(`/containers/${container.Id}/json`);
      const networks: { Aliases: string[] | null }[] = Object.values(details.NetworkSettings.Networks);
      const aliases = networks.flatMap(({ Aliases }) => Aliases ?? []).filter((alias) => alias.startsWith('alias-'));
      const answer = oneShots.includes(service)
        ? `${(await engine.readLog(container)).split('RUN\n').at(-1)}${details.State.Status} ${details.State.ExitCode}`
        : await probeServer(engine, container);
      return {
        id: container.Id,
        service,
        createdMs: Date.parse(details.Created),
        definition: container.Labels['com.docker.compose.config-hash']!,
        sight: answer && [answer, `restart: ${details.HostConfig.RestartPolicy.Name}`, ...new Set(aliases)].join('\n'),
        version: answer?.split('\n')[0] ?? '',
      };
    }),
  );
}

/** The subject and plain Compose have subnets of their own, whose upper halves hold the dynamic addresses. */
async function probeServer(engine: Engine, container: Container): Promise<string | null> {
  const answer = isRunning(container) ? await engine.ask(container, PROBE) : null;
  return (
    answer?.replace(/^10\.\d+\.\d+\.(\d+)\/24$/gm, (_, host) => `address ${Number(host) < 128 ? host : 'dynamic'}`) ??
    null
  );
}

export const selectService = (view: View, name: string): View => view.filter(({ service }) => service === name);

export function requireSameView(actual: View, expected: View): void {
  for (const name of new Set([...expected, ...actual].map(({ service }) => service))) {
    const [containers, wanted] = [selectService(actual, name), selectService(expected, name)];
    if (containers.length !== wanted.length)
      throw new Violation('G1', `${name} has ${containers.length} containers, and ${wanted.length} with plain Compose`);
    for (const { sight } of containers) {
      if (sight === null) throw new Violation('G6', `${name} does not answer`);
      const [seen, wantedLines] = [sight.split('\n'), wanted[0]!.sight!.split('\n')];
      const differences = [
        ...wantedLines.filter((line) => !seen.includes(line)).map((line) => `  only with Compose:  ${line}`),
        ...seen.filter((line) => !wantedLines.includes(line)).map((line) => `  only with Windlass: ${line}`),
      ];
      if (differences.length > 0) throw new Violation('G1', `${name} sees something else:\n${differences.join('\n')}`);
    }
  }
}

/** Lists the services that plain Compose runs differently in the two views, or in only one. */
export function listChangedServices(before: View, after: View): string[] {
  const describe = (view: View, name: string): string =>
    JSON.stringify(selectService(view, name).map(({ definition, sight }) => [definition, sight]));
  const names = new Set([...before, ...after].map(({ service }) => service));
  return [...names].filter((name) => describe(before, name) !== describe(after, name));
}

/** Requires that all services but those in `except` have the containers that they had. */
export function requireSameContainers(before: View, after: View, except: readonly string[]): void {
  const lost = before.find(({ id, service }) => !except.includes(service) && !after.some((now) => now.id === id));
  if (lost) throw new Violation('G1', `${lost.service} was recreated, although nothing that it sees has changed`);
}
