// Finds the hook actions and job settings that cannot work on Swarm.
import { type ActionOf, findContainerJob, type HookAction } from '../../core/hook/action.ts';
import type { ContainerJob } from '../../core/hook/job.ts';
import { parseJobMount, parseMountOptions } from '../../core/hook/mount.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import type { DesiredSwarm } from '../../core/swarm/desired.ts';
import type { HookField, UnlocatedDiagnostic } from './locate-field.ts';

export function validateSwarmAction(
  phase: HookPhase,
  action: HookAction,
  desired: DesiredSwarm,
): readonly UnlocatedDiagnostic[] {
  if (action.kind === 'scale') return validateScale(phase, action, desired);
  const job = findContainerJob(action);
  return job ? validateJob(job) : [];
}

function validateScale(phase: HookPhase, action: ActionOf<'scale'>, desired: DesiredSwarm): UnlocatedDiagnostic[] {
  return desired.services
    .filter(({ key, spec }) => Object.hasOwn(action.targets, key) && spec.Mode && !spec.Mode.Replicated)
    .map(({ key }) => ({
      severity: 'error',
      code: 'SWARM_KEY_UNSUPPORTED',
      summary: `cannot scale \`${key}\`: Swarm scales only services in the mode \`replicated\``,
      help: 'remove the service from the action, or change its `deploy.mode`',
      location: { in: 'action', phase, id: action.id, path: ['scale', key], of: 'key' },
    }));
}

function validateJob(job: ContainerJob): UnlocatedDiagnostic[] {
  const locate = (...path: HookField['path']): HookField => ({ in: 'job', job: job.name, path, of: 'value' });
  const diagnostics: UnlocatedDiagnostic[] = [];
  for (const [index, text] of (job.volumes ?? []).entries()) {
    const mount = parseJobMount(text);
    if (mount?.kind === 'bind' && !mount.source.startsWith('/'))
      diagnostics.push({
        severity: 'error',
        code: 'SWARM_MOUNT_REFUSED',
        summary: `the job mounts ${mount.source}, but the nodes of a Swarm have no checkout`,
        help: "mount the file read-only in the job's `service` and remove the job's `volumes`, or use `script`",
        location: locate('volumes', index),
      });
    else if (parseMountOptions(text).bind?.selinux)
      diagnostics.push({
        severity: 'warning',
        code: 'SWARM_KEY_IGNORED',
        summary: 'Swarm ignores the SELinux label of a mount',
        help: 'label the path on each node, for example with `chcon`',
        location: locate('volumes', index),
      });
  }
  if (job.ttlMs !== null)
    diagnostics.push({
      severity: 'warning',
      code: 'SWARM_KEY_IGNORED',
      summary: '`ttl` has no effect on Swarm: a job is removed as soon as it ends, so that Swarm cannot run it again',
      help: 'remove it; `windlass hooks log` shows the output',
      location: locate('ttl'),
    });
  return diagnostics;
}
