// Finds the keys that show that a Compose file was written for Swarm.
import type { ComposeJson } from '../../render/project-context.ts';
import type { Path } from '../../spec/yaml.ts';
import { describeKey, type KeyFinding } from './key-finding.ts';
import { isEmpty } from './values.ts';

/** Windlass applies `update_config` to Compose projects too, and reports `rollback_config` together with it. */
const DEPLOY_KEYS = ['placement', 'labels', 'endpoint_mode'];

/** For a stack with `runtime: compose`. */
export function findSwarmOnlyKeys(project: ComposeJson): KeyFinding[] {
  const paths: Path[] = [];
  for (const [name, { deploy = {} }] of Object.entries<ComposeJson>(project.services ?? {})) {
    const keys = DEPLOY_KEYS.filter((key) => !isEmpty(deploy[key]));
    if (deploy.mode && deploy.mode !== 'replicated') keys.push('mode');
    paths.push(...keys.map((key) => ['services', name, 'deploy', key]));
  }
  // Containers can join an attachable overlay network.
  for (const [name, network] of Object.entries<ComposeJson>(project.networks ?? {}))
    if (network?.driver === 'overlay' && !network.external && !network.attachable)
      paths.push(['networks', name, 'driver']);
  for (const section of ['configs', 'secrets'])
    for (const [name, file] of Object.entries<ComposeJson>(project[section] ?? {}))
      paths.push(...['external', 'template_driver'].filter((key) => file?.[key]).map((key) => [section, name, key]));
  return paths.map((path) => ({
    severity: 'warning',
    code: 'SWARM_FILE_ON_COMPOSE',
    summary: `${describeKey(path)} is meant for Swarm, but the stack runs as a Compose project`,
    help: 'set `runtime: swarm` in stack.yaml, or remove the key',
    path,
  }));
}
