// Reads a service's `deploy.update_config`, and decides whether its containers can be replaced in batches.

import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { hasField, readSetting } from '../state/service-fields.ts';
import { listServiceMounts } from '../state/service-mounts.ts';
import { hasPreStartHooks } from './compose-hooks.ts';
import { listAnonymousMounts } from './containers.ts';

export interface UpdateConfig {
  readonly order: 'start-first' | 'stop-first';
  /** The number of containers in a batch. */
  readonly parallelism: number;
  /** The pause between two batches. */
  readonly delayMs: number;
  /** How long a new container must stay healthy. Null stands for the settle period. */
  readonly monitorMs: number | null;
}

/** What the engine shows about a service. Both fields are empty when a stack is only validated. */
interface Observation {
  readonly containers: readonly ObservedContainer[];
  readonly recreatedNetworks: ReadonlySet<string>;
}

const NOTHING_OBSERVED: Observation = { containers: [], recreatedNetworks: new Set() };
const PREFIX = 'deploy.update_config.';
const UNIT_MS: Readonly<Record<string, number>> = { h: 3_600_000, m: 60_000, s: 1_000, ms: 1 };

/** Compose prints durations as Go does, such as `1m30.5s`. Units below a millisecond count as zero. */
export function parseGoDuration(text: string): number {
  let total = 0;
  for (const [, count, unit = ''] of text.matchAll(/([\d.]+)([^\d.]+)/g)) total += Number(count) * (UNIT_MS[unit] ?? 0);
  return text.startsWith('-') ? 0 : Math.round(total);
}

export const declaresUpdateConfig = (service: DesiredService): boolean =>
  hasField(service, /^deploy\.(update|rollback)_config\./);

/** Returns null if the settings ask for what Compose does anyway: to stop and replace all containers together. */
export function readUpdateConfig(service: DesiredService): UpdateConfig | null {
  if (!hasField(service, /^deploy\.update_config\./)) return null;
  const read = (key: string): string | undefined => readSetting(service, `${PREFIX}${key}`) ?? undefined;
  const order = read('order') === 'start-first' ? 'start-first' : 'stop-first';
  // As in Swarm, the default is 1, and 0 means all.
  const parallelism = Number(read('parallelism') ?? 1) || Math.max(1, service.replicas);
  if (order === 'stop-first' && parallelism >= service.replicas) return null;
  const monitor = read('monitor');
  return {
    order,
    parallelism,
    delayMs: parseGoDuration(read('delay') ?? ''),
    monitorMs: monitor === undefined ? null : parseGoDuration(monitor),
  };
}

/** Returns the settings of a batched update, or null if Compose replaces the containers together. */
export function chooseRollout(desired: Desired, service: DesiredService, seen: Observation): UpdateConfig | null {
  const config = readUpdateConfig(service);
  return config && findObstacle(desired, service, config, seen) === null ? config : null;
}

function findObstacle(
  desired: Desired,
  service: DesiredService,
  { order }: UpdateConfig,
  { containers, recreatedNetworks }: Observation,
): string | null {
  const overlap = order === 'start-first' ? findOverlapObstacle(service) : null;
  if (overlap) return overlap;
  if (service.oneShot === true) return 'it is a one-shot service';
  const [parent] = service.parents;
  if (parent) return `it shares a namespace or volumes with ${parent}`;
  const child = desired.services.find(({ parents }) => parents.includes(service.name));
  if (child) return `${child.name} shares a namespace or volumes with it`;
  const [anonymous] = [
    ...listServiceMounts(service).flatMap((mount) => (mount.kind === 'volume' && !mount.name ? mount.target : [])),
    ...containers.filter((container) => container.service === service.name).flatMap(listAnonymousMounts),
  ];
  if (anonymous) return `a new container would not get the data of the anonymous volume at ${anonymous}`;
  if (hasPreStartHooks(service)) return 'Compose skips `pre_start` while a container of the service is running';
  const attached = containers.flatMap((container) => (container.service === service.name ? container.networks : []));
  const network = [...service.networks, ...attached].find(({ name }) => recreatedNetworks.has(name));
  return network ? `its network ${network.name} is recreated` : null;
}

/** Finds what two containers of the service cannot have at the same time. */
function findOverlapObstacle(service: DesiredService): string | null {
  if (service.containerName !== null) return 'it has a `container_name`';
  const port = service.ports.find(({ published }) => published !== 0);
  if (port) return `it publishes the fixed host port ${port.published}`;
  const mode = readSetting(service, 'network_mode') ?? '';
  if (/^(host$|container:)/.test(mode)) return `it uses \`network_mode: ${mode}\``;
  return hasField(service, /^(mac_address|networks\..+\.(ipv4_address|ipv6_address|mac_address))$/)
    ? 'it has a static IP or MAC address'
    : null;
}

/** Lists the settings of the service that are not honoured, each with the reason. */
export function listUpdateWarnings(desired: Desired, service: DesiredService, seen = NOTHING_OBSERVED): string[] {
  if (desired.swarm) return [];
  const read = (key: string): string | undefined => readSetting(service, `${PREFIX}${key}`) ?? undefined;
  const config = readUpdateConfig(service);
  const obstacle = config && findObstacle(desired, service, config, seen);
  const warnings: string[] = [];
  if (config && obstacle)
    warnings.push(
      `cannot be updated ${config.order === 'start-first' ? 'start-first' : 'in batches'} because ${obstacle}; its containers stop before the new ones start`,
    );
  if (!config && read('monitor') !== undefined)
    warnings.push('ignores `update_config.monitor`, because its containers are stopped and replaced together');
  const action = read('failure_action') ?? 'pause';
  if (action !== 'pause')
    warnings.push(
      `ignores \`update_config.failure_action: ${action}\`: a failed update stops, and \`onFailure: rollback\` in stack.yaml rolls it back`,
    );
  if (Number(read('max_failure_ratio') ?? 0) !== 0)
    warnings.push('ignores `update_config.max_failure_ratio`: the first failed container stops the update');
  if (hasField(service, /^deploy\.rollback_config\./))
    warnings.push('ignores `rollback_config`: a rollback uses the `update_config` of the revision that it deploys');
  return warnings.map((warning) => `service ${service.name} ${warning}`);
}
