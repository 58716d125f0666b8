// Reduces a project to the services that are needed to replay a database dump, and keeps them apart from the live
// stack.
import { type ComposeProject, type ComposeService, parseEscapedProject } from '../compose/project.ts';
import { withoutInitScripts } from '../databases/init-scripts.ts';
import { mapValues } from '../json.ts';

export interface OnlyServices {
  /** The services to keep. Their dependencies are kept too. */
  readonly services: readonly string[];
  /**
   * The databases whose dumps are replayed. Unless another service waits for it, each loses its health check, which may
   * need the replayed data, and its init scripts.
   */
  readonly unchecked: readonly string[];
}

/** Compose lists `links`, `volumes_from` and shared namespaces in `depends_on` too. */
export function withDependencies({ services }: ComposeProject, names: readonly string[]): readonly string[] {
  const found = new Set(names);
  for (const name of found) for (const other of Object.keys(services[name]?.depends_on ?? {})) found.add(other);
  return [...found].filter((name) => Object.hasOwn(services, name));
}

/**
 * Networks and volumes get the project's own names. On a shared network, live clients would find the copy under the
 * server's name and write to it. The result must go through Compose again before it is hashed.
 */
export function keepServices(text: string, only: OnlyServices): string {
  const project = parseEscapedProject(text);
  const names = withDependencies(project, only.services);
  const isAwaited = (name: string): boolean =>
    names.some((other) => project.services[other]?.depends_on?.[name]?.condition === 'service_healthy');
  const detach = (service: ComposeService | undefined, name: string) => ({
    ...(service && only.unchecked.includes(name) && !isAwaited(name) ? withoutInitScripts(service) : service),
    external_links: undefined,
    ...(/^(?:host$|container:)/.test(service?.network_mode ?? '') && { network_mode: undefined }),
    // The restart policy is dropped, because Swarm must restart a server that is stopped so that it rereads its
    // settings.
    ...(only.unchecked.includes(name) &&
      service?.deploy && { deploy: { ...service.deploy, restart_policy: undefined } }),
    ...(only.unchecked.includes(name) && !isAwaited(name) && { healthcheck: { disable: true } }),
  });
  return JSON.stringify({
    ...project,
    services: Object.fromEntries(names.map((name) => [name, detach(project.services[name], name)])),
    networks: mapValues(project.networks ?? {}, (network, key) =>
      network?.internal && !network.external ? { ...network, name: `${project.name}_${key}` } : {},
    ),
    volumes: mapValues(project.volumes ?? {}, (volume, key) =>
      volume?.external ? volume : { ...volume, name: `${project.name}_${key}` },
    ),
  });
}
