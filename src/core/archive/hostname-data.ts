// Recognises data that a program stores under the host name that Docker has generated for its container.
import { editModel } from '../compose/edit-model.ts';
import { oneLine } from '../escape-text.ts';
import type { Desired, DesiredService, Model } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { hasField, readSetting } from '../state/service-fields.ts';
import type { SwarmService, SwarmTask } from '../swarm/objects.ts';
import { toByteString } from './archive-tree.ts';
import type { Hostnames, RestoreCaveat } from './caveats.ts';
import { compileExcludeGlobs } from './exclude-glob.ts';

export interface GeneratedHostname {
  readonly service: string;
  readonly hostname: string;
  /** The part of the host name that no other container has. */
  readonly id: string;
  /** The service that takes the `hostname` setting. It differs if this one has joined that service's network. */
  readonly owner: string;
}

/** A program makes such files anew when it starts, and does not look for the old ones. Kafka's logs are its data. */
const DISPOSABLE =
  /(?<![a-z])(?:locks?|lockfile|lck|pid|pids|sock|socket|(?<!kafka-)logs?|err|tmp|temp|cache)(?![a-z])/i;
/** A name with a date or timestamp, such as that of a mail, was unique when it was made, so nothing derives it again. */
const DATED = /\d{8}|\d{4}-\d\d-\d\d/;

export const toShortId = (containerId: string): string => containerId.slice(0, 12);

export const readGeneratedHostname = ({ id, detail }: ObservedContainer): string =>
  detail?.inheritedHostname ?? toShortId(id);

/**
 * Whether Windlass may choose the host name of a Compose service. Compose gives all replicas the same one, and each run
 * of a one-shot stands for itself.
 */
export const mayKeepHostname = (service: DesiredService): boolean =>
  service.replicas === 1 &&
  !service.oneShot &&
  !hasField(service, /^(?:hostname|uts)$/) &&
  !/^(?:host$|service:|container:)/.test(readSetting(service, 'network_mode') ?? '');

export function withHostnames(model: Model, desired: Desired, hostnames: Hostnames): Model {
  const named = desired.services.filter((service) => hostnames[service.name] && mayKeepHostname(service));
  if (named.length === 0) return model;
  return editModel(model, ({ services }) => {
    for (const { name } of named) if (services[name]) services[name].hostname = hostnames[name]!;
  });
}

/** Returns null if each task of the service gets the same host name again. */
export function findTaskHostname(
  { ID, Slot, NodeID = '', Spec, Status }: SwarmTask,
  service: SwarmService,
  nodeName: string,
): Pick<GeneratedHostname, 'hostname' | 'id'> | null {
  const template = Spec.ContainerSpec['Hostname'];
  if (typeof template !== 'string' || template === '') {
    const id = toShortId(Status.ContainerStatus?.ContainerID ?? '');
    return id === '' ? null : { hostname: id, id };
  }
  const slot = Slot ? String(Slot) : NodeID;
  const values = new Map([
    ['Service.ID', service.ID],
    ['Service.Name', service.Spec.Name],
    ['Node.ID', NodeID],
    ['Node.Hostname', nodeName],
    ['Task.ID', ID],
    ['Task.Slot', slot],
    ['Task.Name', `${service.Spec.Name}.${slot}.${ID}`],
  ]);
  const hostname = template.replace(/\{\{\s*\.([\w.]+)\s*\}\}/g, (text, field) => values.get(field) ?? text);
  return hostname.includes(ID) ? { hostname, id: ID } : null;
}

/** Selects the path that best shows that the archive has data under `id`. `exclude` has the globs that it leaves out. */
export function selectHostnamePath(
  paths: readonly string[],
  id: string,
  exclude: readonly string[],
): string | undefined {
  const isExcluded = compileExcludeGlobs(exclude);
  return paths
    .filter((path) => path.includes(id) && !isExcluded(toByteString(path)))
    .filter((path) => ![DISPOSABLE, DATED].some((pattern) => pattern.test(path.replaceAll(id, '@'))))
    .sort((a, b) => a.length - b.length || (a < b ? -1 : 1))[0];
}

/** Describes a container that cannot keep its name. The name is quoted, because YAML reads some IDs as numbers. */
export function describeHostnameData(
  { service, hostname, owner }: GeneratedHostname,
  place: string,
  isReplica: boolean,
): RestoreCaveat {
  const setting = `\`hostname: "${hostname}"\``;
  return {
    service,
    kind: 'hostname',
    message: `service ${service} stores data under its generated host name (${oneLine(place)}), so a new container, as after a restore, starts without that data`,
    cure: isReplica
      ? `to lead it to that data, make this replica a service of its own with ${setting}`
      : `to lead it to that data, set ${setting} for ${owner}`,
  };
}
