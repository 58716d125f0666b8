// Finds what Swarm would reject or ignore in Compose's output, without asking a cluster.
import type { ComposeJson } from '../../render/project-context.ts';
import type { Diagnostic } from '../../spec/diagnostic.ts';
import type { Path } from '../../spec/yaml.ts';
import { checkService } from './check-service.ts';
import { IgnoredKey, type KeyRule, PROJECT_KEYS, RefusedKey } from './key-table.ts';
import { listUsedNetworks } from './networks.ts';
import { isEmpty } from './values.ts';

/** A diagnostic about the key at `path` of Compose's output. It quotes no value that may be a secret. */
export interface KeyFinding extends Pick<Diagnostic, 'severity' | 'code' | 'summary' | 'help'> {
  readonly path: Path;
}

/** Returns the value at a path as the Compose files have it, before Compose adds defaults. */
export type GetWritten = (path: Path) => unknown;

/** Networks of these drivers exist on one engine only, unless they are prepared on each node. */
const LOCAL_DRIVERS: readonly unknown[] = ['bridge', 'host', 'null', 'macvlan', 'ipvlan'];

export function checkSwarmProject(project: ComposeJson, namespace: string, getWritten: GetWritten): KeyFinding[] {
  return [
    ...checkKeys(project, PROJECT_KEYS, []),
    ...Object.keys(project.services).flatMap((key) => checkService(project, namespace, key, getWritten)),
    ...listUsedNetworks(project).flatMap((key) => checkNetwork(key, project.networks?.[key])),
  ];
}

/** For example "`deploy.mode` of service web". */
export function describeKey(path: Path): string {
  const [section, name, ...rest] = path;
  if (rest.length === 0) return `\`${path.join('.')}\``;
  return `\`${rest.filter((key) => typeof key === 'string').join('.')}\` of ${String(section).slice(0, -1)} ${name}`;
}

function checkKeys(value: ComposeJson, rule: KeyRule | undefined, path: Path): KeyFinding[] {
  // Of the keys that Swarm lacks, only `enable_ipv4` changes something when it is false.
  if (rule === true || (isEmpty(value) && path.at(-1) !== 'enable_ipv4')) return [];
  if (rule instanceof IgnoredKey) {
    const summary = `Swarm ignores ${describeKey(path)}`;
    return [{ severity: 'warning', code: 'SWARM_KEY_IGNORED', summary, help: rule.help, path }];
  }
  if (rule === undefined || rule instanceof RefusedKey) {
    const summary = `Swarm does not support ${describeKey(path)}`;
    const help = rule?.help ?? 'remove it, or run the stack with `runtime: compose`';
    return [{ severity: 'error', code: 'SWARM_KEY_UNSUPPORTED', summary, help, path }];
  }
  if (Array.isArray(value)) return value.flatMap((item, index) => checkKeys(item, rule, [...path, index]));
  return Object.entries(value).flatMap(([key, child]) => {
    if (rule['*']) return checkKeys(child, rule['*'], [...path, key]);
    if (key.startsWith('x-')) return [];
    return checkKeys(child, Object.hasOwn(rule, key) ? rule[key] : undefined, [...path, key]);
  });
}

function checkNetwork(key: string, network: ComposeJson): KeyFinding[] {
  if (network?.external || !LOCAL_DRIVERS.includes(network?.driver)) return [];
  return [
    {
      severity: 'error',
      code: 'SWARM_SPEC_INVALID',
      summary: `network ${key} has the driver ${network.driver}, which a Swarm stack cannot create`,
      help: 'use `driver: overlay`, or create the network with `--scope swarm` and declare it `external`',
      path: ['networks', key, 'driver'],
    },
  ];
}
