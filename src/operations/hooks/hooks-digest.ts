// Computes the digests that detect changes to a stack's hooks.

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { findContainerJob, flattenActions } from '../../core/hook/action.ts';
import type { ContainerJob } from '../../core/hook/job.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import { listOwnPhases } from '../../core/hook/select-phases.ts';
import { isWithin } from '../../core/paths.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import { renderHooks, withJobsAsTest } from '../../core/render/hooks.ts';
import { hasDumpJobs } from '../../core/spec/kinds/backup.ts';
import { isStandalone } from '../../core/spec/kinds/job.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired } from '../../core/state/desired.ts';
import { type StackVersion, toStackVersion } from '../../core/state/stack-version.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const digests = new WeakMap<LoadedStack, string>();

const withHashedJobs = (stack: LoadedStack): LoadedStack => ({
  ...stack,
  jobs: { ...stack.jobs, ...stack.hashedJobs },
});

/** Hashes the stack's hooks, jobs and backup.yaml. Returns an empty string if it has none of them. */
export function computeHooksDigest(stack: LoadedStack): string {
  const cached = digests.get(stack);
  if (cached !== undefined) return cached;
  const ofApp = stack.layout.kind === 'app' ? stack.layout.app.texts['backup.yaml'] : undefined;
  const backup = hasDumpJobs(stack.backup) ? [ofApp, stack.backup] : ofApp;
  const isEmpty = Object.keys({ ...stack.hooks, ...stack.jobs }).length === 0 && backup === undefined;
  const digest = isEmpty
    ? ''
    : createHash('sha256')
        .update(JSON.stringify([stack.hooks, withHashedJobs(stack).jobs, ...(backup === undefined ? [] : [backup])]))
        .digest('hex');
  digests.set(stack, digest);
  return digest;
}

/**
 * Returns a digest that changes with any commit that may fix the stack. `sourceDigest` alone misses the hooks of a
 * stack that is made from an app.
 */
export const digestDeclaration = (stack: LoadedStack): string => `${stack.sourceDigest}/${computeHooksDigest(stack)}`;

interface Subject extends Pick<EvaluatedStack, 'stack' | 'snapshot' | 'resolved'> {
  /**
   * The digests of the services that only jobs run. If a job's service is not in the map, all of the stack's files are
   * hashed instead.
   */
  readonly jobServices?: ReadonlyMap<string, string>;
}

const DEPLOY_PHASES = (['install', 'update', 'scale', 'rollback'] as const)
  .map(listOwnPhases)
  .flatMap(({ before, after }) => [...before, ...after]);

/** Hashes a phase's actions, and those inputs of its jobs that the desired state does not cover. */
export function digestPhase(subject: Subject, phase: HookPhase): string {
  const { actions } = renderHooks(withHashedJobs(subject.stack), subject.snapshot.fleet.stacks, phase);
  const inputs = flattenActions(actions)
    .flatMap((action) => findContainerJob(action) ?? [])
    .flatMap((job) => listJobInputs(subject, job));
  return digestParts(JSON.stringify([actions, inputs]));
}

/** Hashes all phases that a deploy may run, and the `ask` settings, which can fail a deploy as a hook can. */
export const digestDeployHooks = (subject: Subject): string =>
  digestParts(
    ...DEPLOY_PHASES.map((phase) => digestPhase(subject, phase)),
    ...(subject.stack.ask ? [JSON.stringify(subject.stack.ask)] : []),
  );

/** Resolves the stack with the profiles of a service that only a job runs. */
type ResolveJob = (service: string) => Promise<{ readonly desired: Desired }>;

const listActions = ({ stack, snapshot }: Subject, phases: readonly HookPhase[]) =>
  flattenActions(phases.flatMap((phase) => renderHooks(stack, snapshot.fleet.stacks, phase).actions));

async function withJobServices(subject: Subject, phases: readonly HookPhase[], resolve: ResolveJob): Promise<Subject> {
  const jobServices = new Map<string, string>();
  for (const action of listActions(subject, phases)) {
    const service = findContainerJob(action)?.service ?? null;
    if (service === null || jobServices.has(service)) continue;
    if (subject.resolved.desired.services.some(({ name }) => name === service)) continue;
    jobServices.set(service, toStackVersion((await resolve(service)).desired, '').services.get(service) ?? '');
  }
  return { ...subject, jobServices };
}

export async function computeStackVersion(subject: Subject, resolveJob: ResolveJob): Promise<StackVersion> {
  const hooks = digestDeployHooks(await withJobServices(subject, DEPLOY_PHASES, resolveJob));
  return toStackVersion(subject.resolved.desired, hooks);
}

/** Hashes the jobs that can run outside a deploy, with their inputs. The stack's version does not cover them. */
export async function computeJobsDigest(subject: Subject, resolveJob: ResolveJob): Promise<string> {
  const hooked = listActions(subject, DEPLOY_PHASES).flatMap((action) =>
    action.kind === 'job' ? action.job.name : [],
  );
  const jobs = Object.entries(subject.stack.jobs).filter(([name, job]) => isStandalone(job) || !hooked.includes(name));
  const stack = withJobsAsTest(
    subject.stack,
    jobs.map(([name]) => name),
  );
  const inputs = digestPhase(await withJobServices({ ...subject, stack }, ['test'], resolveJob), 'test');
  return digestParts(inputs, JSON.stringify(jobs.map(([, { manual, schedule }]) => [manual, schedule])));
}

const LINK_MODE = '120000';

/**
 * Lists digests of the files that a job reads. If only Compose or a symlink's target could tell which files those are,
 * all of the stack's files count.
 */
function listJobInputs({ stack, resolved, jobServices }: Subject, job: ContainerJob): readonly string[] {
  const { layout, files, sourceDigest } = stack;
  const service = jobServices?.get(job.service ?? '');
  if (!service && job.service !== null && !resolved.desired.services.some(({ name }) => name === job.service))
    return [sourceDigest];
  const mounts = (job.volumes ?? []).flatMap((text) => {
    const mount = parseJobMount(text);
    if (mount?.kind !== 'bind' || !mount.source.startsWith('.')) return [];
    if (layout.kind === 'app') return [sourceDigest];
    const source = posix.join('/', layout.directory, mount.source).replace(/^\/|\/$/g, '');
    const mounted = files.filter(({ path }) => isWithin(path, source) || isWithin(source, path));
    if (mounted.some(({ mode }) => mode === LINK_MODE)) return [sourceDigest];
    return mounted.map(({ path, mode, oid }) => `${path} ${mode} ${oid}`);
  });
  return service ? [service, ...mounts] : mounts;
}
