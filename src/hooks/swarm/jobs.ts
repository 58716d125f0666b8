// Finds, watches, stops and removes the Swarm services that run hook jobs.
import { Fault } from '../../core/fault.ts';
import { toJobServiceName } from '../../core/swarm/job-service.ts';
import type { ObservedSwarm, SwarmService, SwarmTask } from '../../core/swarm/objects.ts';
import { getHostname } from '../../core/swarm/service-report.ts';
import { hasEnded, isOnDownNode, listTasks } from '../../core/swarm/stack-objects.ts';
import type { LogLine } from '../../ports/container-engine.ts';
import type { JobState } from '../../ports/hooks.ts';
import { TaskOutput } from './task-output.ts';
import { type Cluster, pollCluster } from './tasks.ts';

/**
 * The exit code of a process that SIGTERM ended. It is reported for a stopped job, whose real code Swarm does not keep.
 */
const STOPPED_EXIT_CODE = 143;

export const findJobService = ({ services }: ObservedSwarm, name: string): SwarmService | undefined =>
  services.find(({ Spec }) => Spec.Name === toJobServiceName(name));

const isStopped = ({ Spec }: SwarmService): boolean => Spec.Mode?.ReplicatedJob?.TotalCompletions === 0;

/** A job that waits for a node counts as running, because Swarm may start it at any moment. */
export async function findJob({ swarm }: Cluster, name: string, signal: AbortSignal): Promise<JobState> {
  const observed = await swarm.observe(signal);
  const service = findJobService(observed, name);
  if (!service) return { kind: 'absent' };
  const tasks = listTasks(observed, service);
  if (!tasks.every(hasEnded)) return { kind: 'running' };
  if (isStopped(service)) return { kind: 'ended', exitCode: STOPPED_EXIT_CODE };
  const first = tasks.at(-1);
  return first ? { kind: 'ended', exitCode: getExitCode(first) ?? -1 } : { kind: 'running' };
}

/** Returns null if the task ended without a result of its command, for example because it was rejected. */
function getExitCode({ Status }: SwarmTask): number | null {
  if (Status.State === 'complete') return 0;
  const exitCode = Status.ContainerStatus?.ExitCode ?? 0;
  return Status.State === 'failed' && exitCode > 0 ? exitCode : null;
}

/** Calls `onStart` once the job's task has been seen to run, which a pending or rejected task never does. */
export async function watchJob(
  cluster: Cluster,
  name: string,
  onLine: (line: LogLine) => void,
  signal: AbortSignal,
  onStart?: () => void,
): Promise<number> {
  const watched: { output?: TaskOutput; reason?: string } = {};
  const fail = (reason: string): never => {
    throw new Fault('HOOK_FAILED', reason, { data: { job: toJobServiceName(name) } });
  };
  try {
    return await pollCluster(cluster, signal, async (observed) => {
      const service = findJobService(observed, name) ?? fail("the job's service was removed while it was running");
      const tasks = listTasks(observed, service);
      if (isStopped(service)) return tasks.every(hasEnded) ? STOPPED_EXIT_CODE : null;
      const task = tasks.at(-1);
      if (!task) return null;
      const { State: state, Err: reason } = task.Status;
      const node = getHostname(observed, task.NodeID);
      watched.output ??= new TaskOutput(cluster.swarm, task.ID, onLine);
      const { output } = watched;
      if (state === 'running' || getExitCode(task) !== null) onStart?.();
      if (!hasEnded(task)) {
        if (isOnDownNode(observed, task)) fail(`node ${node} went down while it was running the job`);
        if (state === 'running') output.follow();
        if (reason && reason !== watched.reason)
          onLine({ stream: 'stderr', text: `(the task is ${state}: ${reason})` });
        watched.reason = reason ?? '';
        return null;
      }
      const exitCode =
        getExitCode(task) ?? fail(`the job's task is ${state} on node ${node}${reason ? `: ${reason}` : ''}`);
      await output.readRest(signal).catch((error: unknown) => {
        // The output of a job that succeeded must be read in full, because its lines may set outputs or halt the hook.
        if (exitCode === 0) throw error;
      });
      return exitCode;
    });
  } finally {
    await watched.output?.stopFollowing();
  }
}

/**
 * Stops the job. Its Swarm service stays, with no completions left to run, so that a hook run that is resumed later
 * does not start the job again.
 */
export async function killJob(cluster: Cluster, name: string, signal: AbortSignal): Promise<void> {
  await pollCluster(cluster, signal, async (observed) => {
    const service = findJobService(observed, name);
    if (!service) return true;
    const tasks = listTasks(observed, service);
    const live = tasks.filter((task) => !hasEnded(task));
    if (live.length === 0 && (tasks.length > 0 || isStopped(service))) return true;
    if (!isStopped(service)) {
      const Mode = { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 0 } };
      await cluster.swarm.updateService(service, { ...service.Spec, Mode }, signal);
      return null;
    }
    const lost = live.find((task) => isOnDownNode(observed, task));
    if (!lost) return null;
    const node = getHostname(observed, lost.NodeID);
    throw new Fault('HOOK_FAILED', `node ${node} is down; bring it back, or remove it with \`docker node rm ${node}\``);
  });
}

export async function removeJob({ swarm }: Cluster, name: string, signal: AbortSignal): Promise<void> {
  const service = findJobService(await swarm.observe(signal), name);
  if (service) await swarm.removeService(service.ID, signal);
}
