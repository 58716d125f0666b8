// Finds the keys that Docker Compose acts on, but Windlass does not.
import type { ComposeProject } from '../compose/project.ts';
import { describeKey, type KeyFinding } from '../swarm/translate/key-finding.ts';

const TIMED_PULL_POLICY = /^(?:daily|weekly|refresh|every_.*)$/;

/** For a stack with `runtime: compose`. */
export function findUnsupportedKeys(project: ComposeProject): KeyFinding[] {
  const findings: KeyFinding[] = [];
  for (const [name, service] of Object.entries(project.services)) {
    if (service.provider) {
      const path = ['services', name, 'provider'];
      findings.push({
        severity: 'error',
        code: 'COMPOSE_KEY_UNSUPPORTED',
        summary: `${describeKey(path)} is not supported: such a service has no container that Windlass could observe`,
        help: 'remove the service, create its resource yourself, and pass the address to its dependants in `environment`',
        path,
      });
    }
    if (TIMED_PULL_POLICY.test(service.pull_policy ?? '')) {
      const path = ['services', name, 'pull_policy'];
      const schedule = service.pull_policy === 'weekly' ? '0 4 * * 0' : '0 4 * * *';
      findings.push({
        severity: 'warning',
        code: 'PULL_POLICY_IGNORED',
        summary: `${describeKey(path)} acts as \`missing\`: only \`imageUpdates\` pulls a tag that has moved`,
        help: `replace it with a schedule in stack.yaml, such as \`imageUpdates: { schedule: "${schedule}" }\``,
        path,
      });
    }
  }
  return findings;
}
