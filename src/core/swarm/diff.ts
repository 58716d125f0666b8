// Compares a Swarm stack's desired and applied state with the specs of its services. Which tasks run where is Swarm's
// decision, and never drift.

import type { Cause, Change, FieldChange, StackDiff } from '../diff/change.ts';
import { type AddChange, addChangesTo, type DiffInput } from '../diff/context.ts';
import { classifyDiff, listInputWarnings } from '../diff/diff.ts';
import { digestParts } from '../render/content-digests.ts';
import { fitToApi } from './api-fields.ts';
import { compareSpecs } from './compare-specs.ts';
import type { DesiredSwarmService } from './desired.ts';
import { diffSwarmNetworks } from './diff-networks.ts';
import { describeFileChanges, keepEqualConfigs, listMissingFileWarnings } from './files.ts';
import { isPaused } from './halted-updates.ts';
import { mustStopForPorts } from './ingress-ports.ts';
import type { ObservedSwarm, ServiceSpec, SwarmService } from './objects.ts';
import { describeTask, hasFailed, listReplicas } from './replicas.ts';
import { isScheduledJob, isSchedulerField } from './scheduled-jobs.ts';
import { flattenSpec, getMode, getReplicas, OWNER_LABEL } from './spec-fields.ts';
import { getServiceKey, hasEnded, listLiveTasks, listStackServices } from './stack-objects.ts';

interface Context extends DiffInput {
  readonly swarm: ObservedSwarm;
  readonly salt: string;
  readonly add: AddChange;
  readonly warnings: string[];
}

/** `salt` is the one that the desired state's secrets are masked with. */
export function diffSwarmStack(input: DiffInput, swarm: ObservedSwarm, salt: string): StackDiff {
  const { desired, applied } = input;
  const declared = desired.swarm?.services ?? [];
  const services = listStackServices(swarm, desired.project);
  const changes: Change[] = [];
  const warnings: string[] = [];
  const add = addChangesTo(changes);

  const isOwn = ({ Spec }: SwarmService): boolean => Spec.Labels?.[OWNER_LABEL] === desired.projectDir;
  if (!applied && !input.attempted && !services.every(isOwn)) {
    if (input.adopt) warnings.push(`adopts the Swarm stack ${desired.project}`);
    else add('refuse', 'foreign-project', { name: desired.project, detail: 'it runs as a Swarm stack' });
  }
  diffSwarmNetworks(input, swarm, add, warnings);
  warnings.push(...listMissingFileWarnings(desired.swarm, swarm));
  for (const key of input.images?.unfollowed ?? [])
    warnings.push(
      `\`imageUpdates\` skips service ${key}, whose image was deployed without a digest; change its tag to one that is in a registry`,
    );
  for (const service of services) {
    const key = getServiceKey(service, desired.project);
    if (declared.some(({ spec }) => spec.Name === service.Spec.Name)) continue;
    // As on Compose, a service of a disabled profile is removed only if Windlass deployed it.
    const wasDeployed = isOwn(service) || applied?.desired.services.some(({ name }) => name === key);
    if (wasDeployed || !input.declaredServices?.includes(key))
      add('remove', 'service-removed', { service: key, id: service.ID, name: service.Spec.Name });
  }
  for (const wanted of declared) {
    const { Name } = wanted.spec;
    // Swarm's names are unique regardless of case, so `Shop_web` blocks `shop_web`.
    const foreign = swarm.services.find(
      (service) => service.Spec.Name.toLowerCase() === Name.toLowerCase() && !services.includes(service),
    );
    const service = services.find(({ Spec }) => Spec.Name === Name);
    if (foreign) add('refuse', 'foreign-service', { service: wanted.key, id: foreign.ID, name: foreign.Spec.Name });
    else diffService({ ...input, swarm, salt, add, warnings }, wanted, service);
  }

  return {
    stack: desired.stack,
    situation: classifyDiff(input, services.length > 0, changes),
    changes,
    untouched: declared.map(({ key }) => key).filter((key) => !changes.some(({ service }) => service === key)),
    warnings: [...warnings, ...listInputWarnings(input, changes)],
    observedDigest: digestParts(salt, ...services.map(({ ID, Spec }) => ID + describeSpec(Spec)).sort()),
  };
}

const describeSpec = (spec: ServiceSpec): string => JSON.stringify([...flattenSpec(spec)].sort());

function diffService(context: Context, wanted: DesiredSwarmService, service: SwarmService | undefined): void {
  const { swarm, salt, add, warnings, applied, images } = context;
  const { key } = wanted;
  const { spec, omitted, refusal } = fitToApi(wanted.spec, swarm);
  const before = applied?.desired.swarm?.services.find((candidate) => candidate.key === key)?.spec;
  const subject = { service: key, id: service?.ID ?? null, name: spec.Name };
  warnings.push(...omitted.map((reason) => `service ${key} runs without a setting: ${reason}`));
  if (refusal) {
    add('refuse', 'engine-too-old', { ...subject, detail: refusal });
    return;
  }
  if (!service) {
    add('create', before ? 'service-missing' : 'new-service', subject);
    return;
  }
  const declared = context.desired.swarm ?? { services: [], networks: [], files: [] };
  const files = describeFileChanges(
    keepEqualConfigs(spec, service.Spec, declared, swarm),
    service.Spec,
    declared,
    swarm,
  );
  const isScheduled = isScheduledJob(context, key);
  const fields = [
    ...compareSpecs({ desired: spec, observed: service.Spec, applied: before, pin: images?.pins[key], swarm, salt }),
    ...files.map(({ note: _note, ...field }) => field),
  ].filter((field) => !(isScheduled && isSchedulerField(field)));
  const stop = mustStopForPorts(spec, service.Spec) ? ['all of its tasks stop first, because its ports change'] : [];
  const detail = [...stop, ...files.flatMap(({ note }) => note ?? [])].join('; ');
  if (getMode(spec) !== getMode(service.Spec)) add('recreate', 'mode-changed', { ...subject, fields });
  else if (fields.length > 0) {
    const cause = findCause(context, wanted, before, fields);
    // Any update ends a job's run, so the repair of a manual edit waits for it.
    if (isScheduled && cause === 'service-edited' && listLiveTasks(swarm, service).length > 0)
      warnings.push(`job ${key} was changed manually, which is repaired once its run has ended`);
    else add('update', cause, { ...subject, fields, detail });
  } else if (isScheduled) warnAboutFailedRun(context, key, service);
  else diffTasks(context, service, subject);
}

/** Warns if a scheduled job's last run failed. Windlass repairs nothing, because only the scheduler runs the job. */
function warnAboutFailedRun({ swarm, index, warnings }: Context, key: string, service: SwarmService): void {
  const failed = listReplicas(swarm, service, index.observed.atMs).find(({ task }) => hasFailed(task));
  if (failed) warnings.push(`the last run of job ${key} failed: ${describeTask(swarm, failed.task)}`);
}

function findCause(
  { images, isReverting }: Context,
  { key, spec }: DesiredSwarmService,
  before: ServiceSpec | undefined,
  fields: readonly FieldChange[],
): Cause {
  const isOnly = (pattern: RegExp): boolean => fields.every(({ path }) => pattern.test(path));
  if (isOnly(/^deploy\.replicas$/))
    return Number(fields[0]?.after) > Number(fields[0]?.before) ? 'scaled-up' : 'scaled-down';
  if (images?.updates[key] && isOnly(/^image$/)) return 'image-moved';
  if (!before) return 'definition-foreign';
  if (describeSpec(before) === describeSpec(spec)) return isReverting ? 'definition-foreign' : 'service-edited';
  return isOnly(/^(?:configs|secrets)\./) ? 'content-changed' : 'definition-changed';
}

/** Finds the tasks that Swarm itself will never replace, although the service has the right spec. */
function diffTasks(
  { swarm, index, desired, add, failedOneShots }: Context,
  service: SwarmService,
  subject: Pick<Change, 'service' | 'id' | 'name'>,
): void {
  if (failedOneShots?.includes(subject.service)) return;
  const status = service.UpdateStatus?.State;
  if (status === 'updating' || status === 'rollback_started') return;
  const replicas = listReplicas(swarm, service, index.observed.atMs);
  if (isPaused(service) && replicas.some(({ state }) => state === 'outdated')) {
    add('update', 'update-paused', subject);
    return;
  }
  const isJob = getMode(service.Spec).endsWith('-job');
  const oneShot = isJob || desired.services.find(({ name }) => name === subject.service)?.oneShot;
  // A one-shot may still be at work on a node that is down.
  const ended = replicas.filter(({ state, task }) =>
    state === 'completed' ? oneShot === false : state === 'abandoned' && (!oneShot || hasEnded(task)),
  );
  const isComplete = replicas.length - ended.length >= (getReplicas(service.Spec) ?? replicas.length);
  if (ended[0] && !isComplete)
    add('start', oneShot ? 'one-shot-failed' : 'stopped', { ...subject, detail: describeTask(swarm, ended[0].task) });
}
