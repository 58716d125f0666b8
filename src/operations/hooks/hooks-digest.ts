// Computes the digests that detect changes to a stack's hooks.

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { flattenActions } from '../../core/hook/action.ts';
import type { ContainerJob } from '../../core/hook/job.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import { listOwnPhases } from '../../core/hook/select-phases.ts';
import { isWithin } from '../../core/paths.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import { hasDumpJobs } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

const digests = new WeakMap<LoadedStack, string>();

/** Hashes the stack's hooks, jobs and backup.yaml. Returns an empty string if it has no hooks, dump jobs or backup.yaml. */
export function computeHooksDigest(stack: LoadedStack): string {
  const cached = digests.get(stack);
  if (cached !== undefined) return cached;
  const ofApp = stack.layout.kind === 'app' ? stack.layout.app.texts['backup.yaml'] : undefined;
  const backup = hasDumpJobs(stack.backup) ? [ofApp, stack.backup] : ofApp;
  const isEmpty = Object.keys(stack.hooks).length === 0 && backup === undefined;
  const digest = isEmpty
    ? ''
    : createHash('sha256')
        .update(JSON.stringify([stack.hooks, stack.jobs, ...(backup === undefined ? [] : [backup])]))
        .digest('hex');
  digests.set(stack, digest);
  return digest;
}

/** Changes with any commit that may fix the stack. `sourceDigest` alone misses the hooks of an app's instance. */
export const digestDeclaration = (stack: LoadedStack): string => `${stack.sourceDigest}/${computeHooksDigest(stack)}`;

type Subject = Pick<EvaluatedStack, 'stack' | 'snapshot' | 'resolved'>;

/** Hashes a phase's actions, and those inputs of its jobs that the desired state does not cover. */
export function digestPhase(subject: Subject, phase: HookPhase): string {
  const { actions } = renderHooks(subject.stack, subject.snapshot.fleet.stacks, phase);
  const inputs = flattenActions(actions).flatMap((action) =>
    action.kind === 'job' && action.job.context === 'container' ? listJobInputs(subject, action.job) : [],
  );
  return digestParts(JSON.stringify([actions, inputs]));
}

/** Hashes all phases that a deploy may run. */
export function digestDeployHooks(subject: Subject): string {
  const phases = (['install', 'update', 'scale', 'rollback'] as const).map(listOwnPhases);
  return digestParts(
    ...phases.flatMap(({ before, after }) => [...before, ...after]).map((phase) => digestPhase(subject, phase)),
  );
}

const LINK_MODE = '120000';

/** Where it would take Compose or a link's target to tell which files a job reads, all of the stack's files count. */
function listJobInputs({ stack, resolved }: Subject, job: ContainerJob): readonly string[] {
  const { layout, files, sourceDigest } = stack;
  if (job.service !== null && !resolved.desired.services.some(({ name }) => name === job.service))
    return [sourceDigest];
  return (job.volumes ?? []).flatMap((text) => {
    const mount = parseJobMount(text);
    if (mount?.kind !== 'bind' || !mount.source.startsWith('.')) return [];
    if (layout.kind === 'app') return [sourceDigest];
    const source = posix.join('/', layout.directory, mount.source).replace(/^\/|\/$/g, '');
    const mounted = files.filter(({ path }) => isWithin(path, source) || isWithin(source, path));
    if (mounted.some(({ mode }) => mode === LINK_MODE)) return [sourceDigest];
    return mounted.map(({ path, mode, oid }) => `${path} ${mode} ${oid}`);
  });
}
