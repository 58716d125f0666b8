// Applies the declared owner and mode to a volume before its first use, and when a commit changes them. Swarm creates a
// volume only for a task, on whichever node that is, so a job does it.
import { Fault } from '../../../core/fault.ts';
import { digestParts } from '../../../core/render/content-digests.ts';
import type { Desired, VolumeOwner } from '../../../core/state/desired.ts';
import { JOB_LABELS, toJobServiceName } from '../../../core/swarm/job-service.ts';
import type { ObservedSwarm, ServiceSpec } from '../../../core/swarm/objects.ts';
import { getPlatforms, withPlatforms } from '../../../core/swarm/platforms.ts';
import { describeTask } from '../../../core/swarm/replicas.ts';
import { hasEnded, listStackServices, listTasks } from '../../../core/swarm/stack-objects.ts';
import { classifyVolume, listVolumeMounts, mountsVolume, placeVolume } from '../../../core/swarm/volume-placement.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { findFormerOwner, setOwner } from '../owner-changes.ts';
import type { RunContext } from '../stack-runtime.ts';

const POLL_MS = 250;
const SCRIPT = 'chown "$1" "$3" && chmod "$2" "$3"';
const FOUND_EXIT_CODE = 3;
const SEARCH = `{ [ -z "$(find "$3" -user "$4" | { read -r path; echo "$path"; })" ] || exit ${FOUND_EXIT_CODE}; }`;

/**
 * Sets the owners of the volumes that `specs` mount, before those specs are sent to Swarm. A volume that a deployed
 * service already mounts is left alone.
 */
export async function applyVolumeOwners(
  deps: Dependencies,
  desired: Desired,
  specs: readonly ServiceSpec[],
  observed: ObservedSwarm,
  signal: AbortSignal,
): Promise<void> {
  const deployed = listStackServices(observed, desired.project);
  for (const owner of desired.owners) {
    const isUser = ({ TaskTemplate }: ServiceSpec): boolean => mountsVolume(TaskTemplate, owner.volume);
    const users = specs.filter(isUser);
    if (users.length === 0 || deployed.some(({ Spec }) => isUser(Spec))) continue;
    await applyOwner(deps, desired, { owner, users, observed }, { signal, note: () => {} });
  }
}

interface PendingOwner {
  readonly owner: VolumeOwner;
  readonly users: readonly ServiceSpec[];
  readonly observed: ObservedSwarm;
}

export function listOwnerCorrections(
  deps: Dependencies,
  { resolved: { desired }, index }: EvaluatedStack,
): PendingOwner[] {
  const observed = index.observed.swarm;
  return desired.owners.flatMap((owner) => {
    if (!observed || !findFormerOwner(deps, desired, owner)) return [];
    const users = listStackServices(observed, desired.project)
      .map(({ Spec }) => Spec)
      .filter(({ TaskTemplate }) => mountsVolume(TaskTemplate, owner.volume));
    return users.length > 0 ? [{ owner, users, observed }] : [];
  });
}

export async function correctOwners(deps: Dependencies, stack: EvaluatedStack, ctx: RunContext): Promise<void> {
  for (const pending of listOwnerCorrections(deps, stack)) await applyOwner(deps, stack.resolved.desired, pending, ctx);
}

function applyOwner(deps: Dependencies, desired: Desired, pending: PendingOwner, ctx: RunContext): Promise<void> {
  const { owner, observed } = pending;
  const note = (line: string): void => ctx.note(line);
  return setOwner(deps, desired, owner, note, (formerUid) =>
    runJob(deps, buildOwnerJob(desired.project, pending, formerUid), owner, observed, ctx.signal),
  );
}

function buildOwnerJob(
  project: string,
  { owner, users, observed }: PendingOwner,
  formerUid: number | null,
): ServiceSpec {
  const { volume, uid, gid, mode } = owner;
  const [script, ...searched] = formerUid === null ? [SCRIPT] : [`${SCRIPT} && ${SEARCH}`, String(formerUid)];
  const { TaskTemplate: template } = users[0]!;
  const mount = listVolumeMounts(template).find(({ Source }) => Source === volume)!;
  let Constraints = template.Placement?.Constraints ?? [];
  if (classifyVolume(mount) === 'local') {
    const placed = placeVolume(observed, { name: volume, users: users.map((Spec) => ({ Spec })), copies: new Map() });
    if (placed instanceof Fault) throw placed;
    Constraints = [`node.id == ${placed.swarmNode.ID}`];
  }
  // The job copies the image's files into a new volume. The services do not, because that would reset its owner.
  const {
    NoCopy: _noCopy,
    Subpath: _subpath,
    ...VolumeOptions
  } = { ...(mount['VolumeOptions'] as Record<string, unknown>) };
  const job: ServiceSpec = {
    Name: toJobServiceName(`${project}-volume-owner-${digestParts(project, volume).slice(0, 12)}`),
    Labels: { [JOB_LABELS.owner]: `${project}/volume-owner`, [JOB_LABELS.project]: project },
    Mode: { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } },
    TaskTemplate: {
      ContainerSpec: {
        Image: template.ContainerSpec.Image,
        Command: ['/bin/sh', '-c', script, 'sh', `${uid}:${gid}`, mode, mount.Target, ...searched],
        User: '0:0',
        Mounts: [{ ...mount, ReadOnly: false, VolumeOptions }],
        Healthcheck: { Test: ['NONE'] },
      },
      Placement: { Constraints },
      RestartPolicy: { Condition: 'none' },
    },
  };
  return withPlatforms(job, getPlatforms(users[0]!));
}

/**
 * Returns whether the job found a file that still has the former owner. The job is idempotent, so one that a crash left
 * behind is replaced.
 */
async function runJob(
  { swarm, clock, settings }: Dependencies,
  spec: ServiceSpec,
  { volume }: VolumeOwner,
  before: ObservedSwarm,
  signal: AbortSignal,
): Promise<boolean> {
  const leftover = before.services.find(({ Spec }) => Spec.Name === spec.Name);
  if (leftover) await swarm.removeService(leftover.ID, signal);
  const ID = await swarm.createService(spec, signal);
  const untilMs = clock.nowMs() + settings.timeoutMs;
  try {
    for (;;) {
      const observed = await swarm.observe(signal);
      const [task] = listTasks(observed, { ID });
      if (task?.Status.State === 'complete') return false;
      if (task?.Status.ContainerStatus?.ExitCode === FOUND_EXIT_CODE) return true;
      if ((task && hasEnded(task)) || clock.nowMs() > untilMs) {
        const reason = task ? describeTask(observed, task) : 'Swarm started no task';
        throw new Fault(
          'ENGINE_REFUSED',
          `cannot set the owner of volume ${volume} with sh, chown and chmod: ${reason}`,
          {
            data: { volume },
          },
        );
      }
      await clock.sleep(POLL_MS, signal);
    }
  } finally {
    await swarm.removeService(ID, new AbortController().signal);
  }
}
