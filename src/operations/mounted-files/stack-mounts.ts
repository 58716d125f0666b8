// The mounts of every container that a stack can start: its services, and its jobs that declare their own volumes.

import { dirname, join, resolve } from 'node:path';
import { findContainerJob, flattenActions } from '../../core/hook/action.ts';
import { confineJob } from '../../core/hook/confine-job.ts';
import type { ContainerJob } from '../../core/hook/job.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import { isWithin } from '../../core/paths.ts';
import { renderHooks, withUnhookedJobs } from '../../core/render/hooks.ts';
import type { LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { locateBindSource } from '../../core/state/relative-bind.ts';
import { type ContainerMount, listContainerMounts, trimSlashes } from '../../core/state/service-mounts.ts';
import type { Source } from '../../ports/source.ts';
import type { Resolved } from '../resolve/resolved.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';

export interface ResolvedStack {
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
  readonly resolved: Resolved;
}

/** One list of mounts per container. */
export type StackMounts = readonly (readonly ContainerMount[])[];

const MAX_LINK_HOPS = 40;
/**
 * Caches the jobs for each loaded fleet. They also depend on the stacks that provide a stack's plugs, which a commit
 * can change without changing the stack.
 */
const jobsByFleet = new WeakMap<LoadedFleet, WeakMap<LoadedStack, readonly ContainerJob[]>>();

export function listContainerJobs({
  stack,
  snapshot,
}: Pick<ResolvedStack, 'stack' | 'snapshot'>): readonly ContainerJob[] {
  const jobsByStack = jobsByFleet.get(snapshot.fleet) ?? new WeakMap<LoadedStack, readonly ContainerJob[]>();
  jobsByFleet.set(snapshot.fleet, jobsByStack);
  const jobs =
    jobsByStack.get(stack) ??
    ([...new Set([...Object.keys(withUnhookedJobs(stack).hooks), 'pre_backup'])] as HookPhase[])
      .flatMap((phase) => flattenActions(renderHooks(withUnhookedJobs(stack), snapshot.fleet.stacks, phase).actions))
      .flatMap((action) => findContainerJob(action) ?? []);
  jobsByStack.set(stack, jobs);
  return jobs;
}

export function listJobMounts(job: ContainerJob, desired: Desired): readonly ContainerMount[] {
  return (confineJob(desired, job).volumes ?? [])
    .flatMap((text) => parseJobMount(text) ?? [])
    .map(({ kind, source, target, readOnly }) => ({
      ...(kind === 'bind' ? { kind, path: trimSlashes(locateBindSource(desired, source)) } : { kind: 'other' }),
      target: trimSlashes(target),
      isWritable: !readOnly,
    }));
}

export function listStackMounts(subject: ResolvedStack): StackMounts {
  const { desired } = subject.resolved;
  return [
    ...desired.services.map(listContainerMounts),
    ...listContainerJobs(subject).map((job) => listJobMounts(job, desired)),
  ];
}

/** The engine follows links in a mount source, so the container writes to the files that a tracked link points to. */
export async function followTrackedLinks(
  git: Pick<Source, 'blob'>,
  stack: LoadedStack,
  directory: string,
  containers: StackMounts,
): Promise<StackMounts> {
  const links = stack.files
    .filter(({ mode }) => mode === '120000')
    .map(({ path, oid }) => ({ path: join(directory, path), oid }));
  if (links.length === 0) return containers;
  const follow = async (mount: ContainerMount, hops: number): Promise<ContainerMount> => {
    if (mount.kind !== 'bind' || !mount.isWritable || hops === MAX_LINK_HOPS) return mount;
    const source = mount.path;
    const link = links.find(({ path }) => isWithin(source, path));
    if (!link) return mount;
    const target = Buffer.from(await git.blob(link.oid, MAX_PROJECT_FILE_BYTES)).toString();
    return follow({ ...mount, path: resolve(dirname(link.path), target) + source.slice(link.path.length) }, hops + 1);
  };
  return Promise.all(containers.map((mounts) => Promise.all(mounts.map((mount) => follow(mount, 0)))));
}
