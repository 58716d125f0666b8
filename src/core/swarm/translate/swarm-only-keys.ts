// Finds the keys that show that a Compose file was written for Swarm.
import type { ComposeProject } from '../../compose/project.ts';
import { getAt } from '../../json.ts';
import type { Path } from '../../spec/yaml.ts';
import { describeKey, type KeyFinding } from './key-finding.ts';
import { isEmpty } from './values.ts';

/** Windlass applies `update_config` to Compose projects too, and reports `rollback_config` together with it. */
const DEPLOY_KEYS = ['placement', 'labels', 'endpoint_mode'];

/** Warns about each key that is meant for Swarm in a stack with `runtime: compose`. */
export function findSwarmOnlyKeys(project: ComposeProject): KeyFinding[] {
  const paths: Path[] = [];
  for (const [name, { deploy = {} }] of Object.entries(project.services)) {
    const keys = DEPLOY_KEYS.filter((key) => !isEmpty(getAt(deploy, [key])));
    if (deploy.mode && deploy.mode !== 'replicated') keys.push('mode');
    paths.push(...keys.map((key) => ['services', name, 'deploy', key]));
  }
  // Containers can join an attachable overlay network.
  for (const [name, network] of Object.entries(project.networks ?? {}))
    if (network?.driver === 'overlay' && !network.external && !network.attachable)
      paths.push(['networks', name, 'driver']);
  for (const section of ['configs', 'secrets'] as const)
    for (const [name, file] of Object.entries(project[section] ?? {}))
      paths.push(
        ...['external', 'template_driver'].filter((key) => getAt(file, [key])).map((key) => [section, name, key]),
      );
  return paths.map((path) => ({
    severity: 'warning',
    code: 'SWARM_FILE_ON_COMPOSE',
    summary: `${describeKey(path)} is meant for Swarm, but the stack runs as a Compose project`,
    help: 'set `runtime: swarm` in stack.yaml, or remove the key',
    path,
  }));
}
