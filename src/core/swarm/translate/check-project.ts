// Finds what Swarm would reject or ignore in Compose's output, without asking a cluster.

import type { ComposeProject } from '../../compose/project.ts';
import { asMap, getAt } from '../../json.ts';
import { findTokens } from '../../render/secrets/token.ts';
import type { Path } from '../../spec/yaml.ts';
import { isEveryAddress } from '../addressed-ports.ts';
import { checkService, MAX_NAME_LENGTH } from './check-service.ts';
import { describeKey, type GetWritten, type KeyFinding } from './key-finding.ts';
import { IgnoredKey, type KeyRule, PROJECT_KEYS, RefusedKey } from './key-table.ts';
import { getNetworkName, listUsedNetworks } from './networks.ts';
import { isEmpty } from './values.ts';

/** Networks of these drivers exist on one engine only, unless they are prepared on each node. */
const LOCAL_DRIVERS: readonly unknown[] = ['bridge', 'host', 'null', 'macvlan', 'ipvlan'];

export function checkSwarmProject(project: ComposeProject, namespace: string, getWritten: GetWritten): KeyFinding[] {
  return [
    ...checkKeys(project, PROJECT_KEYS, []).filter(({ path }) => !isImplied(path, project, getWritten)),
    ...checkSecretReferences(project),
    ...Object.keys(project.services).flatMap((key) => checkService(project, namespace, key, getWritten)),
    ...Object.keys(project.services).flatMap((key) => checkStopSettings(key, getWritten)),
    ...listUsedNetworks(project).flatMap((key) => checkNetwork(project, namespace, key)),
  ];
}

function checkKeys(value: unknown, rule: KeyRule | undefined, path: Path): KeyFinding[] {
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
  return Object.entries(asMap(value)).flatMap(([key, child]) => {
    if (rule['*']) return checkKeys(child, rule['*'], [...path, key]);
    if (key.startsWith('x-')) return [];
    return checkKeys(child, Object.hasOwn(rule, key) ? rule[key] : undefined, [...path, key]);
  });
}

/**
 * Whether an ignored key needs no warning: a `depends_on` that Compose derived from keys such as `links`, or a port on
 * every address, where Swarm publishes it anyway.
 */
function isImplied(path: Path, project: ComposeProject, getWritten: GetWritten): boolean {
  if (path.at(-1) === 'depends_on') return getWritten(path) === undefined;
  return path.at(-1) === 'host_ip' && isEveryAddress(getAt(project, path));
}

/**
 * Rejects secret references in networks and in `deploy.placement`. Windlass stores those sections unmasked, because it
 * compares and evaluates them without resolving secrets.
 */
function checkSecretReferences(project: ComposeProject): KeyFinding[] {
  const paths = [
    ...Object.keys(project.networks ?? {}).map((key) => ['networks', key]),
    ...Object.keys(project.services).map((key) => ['services', key, 'deploy', 'placement']),
  ];
  return paths
    .filter((path) => findTokens(JSON.stringify(getAt(project, path) ?? '')).length > 0)
    .map((path) => ({
      severity: 'error',
      code: 'SWARM_KEY_UNSUPPORTED',
      summary: `${describeKey(path)} contains a secret, which would be stored in clear`,
      help: 'use a plain value',
      path,
    }));
}

function checkStopSettings(key: string, getWritten: GetWritten): KeyFinding[] {
  return Object.entries({
    drain: 'Swarm stops the tasks itself: use `stop_grace_period` and `update_config.order`',
    stopForOneShots: 'on Swarm no service waits for a one-shot: use a hook with `scale` and `job`',
  }).flatMap(([setting, help]) => {
    const path = ['services', key, 'x-windlass', setting];
    return checkKeys(getWritten(path), new RefusedKey(help), path);
  });
}

function checkNetwork(project: ComposeProject, namespace: string, key: string): KeyFinding[] {
  const network = project.networks?.[key];
  if (network?.external) return [];
  const refuse = (field: string, problem: string, help: string): KeyFinding[] => [
    {
      severity: 'error',
      code: 'SWARM_SPEC_INVALID',
      summary: `network ${key} ${problem}`,
      help,
      path: ['networks', key, field],
    },
  ];
  if (getNetworkName(project, namespace, key).length > MAX_NAME_LENGTH)
    return refuse('name', `would have a name of more than ${MAX_NAME_LENGTH} characters`, 'set a shorter `name`');
  if (!LOCAL_DRIVERS.includes(network?.driver)) return [];
  return refuse(
    'driver',
    `has the driver ${network?.driver}, which a Swarm stack cannot create`,
    'use `driver: overlay`, or create the network with `--scope swarm` and declare it `external`',
  );
}
