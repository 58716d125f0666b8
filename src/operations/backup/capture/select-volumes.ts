// Decides which named, external and anonymous volumes a backup reads.

import { isTmpfsVolume } from '../../../core/archive/archived-volumes.ts';
import { Fault } from '../../../core/fault.ts';
import { isAnonymousKey } from '../../../core/render/private-data.ts';
import {
  type BackupDataSource,
  isIncludedInBackup,
  listExcludedPaths,
  matchesAnyGlob,
} from '../../../core/spec/backup-selection.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import { listProvidedVolumes } from '../../../core/storage/stack-uses.ts';
import type { Use } from '../../../core/storage/uses.ts';
import type { VolumeFacts } from '../../../ports/payloads.ts';
import { describeAnonymousVolume } from '../data-locations.ts';
import {
  type BackupSource,
  CAPTURED,
  type CaptureInput,
  type DataLocation,
  excluded,
  leaveUncovered,
} from './data-location.ts';
import { type LiveMount, listWriters } from './live-mounts.ts';

export interface MountedVolume {
  /** The key in the Compose file, or the volume's name if it has none. */
  readonly key: string;
  readonly name: string;
  readonly external: boolean;
  readonly facts: VolumeFacts | null;
  /** Only the containers mount it; the deployed revision does not declare it. */
  readonly isUndeclared: boolean;
}

export async function selectVolumes(
  input: CaptureInput,
): Promise<{ readonly locations: readonly DataLocation[]; readonly volumes: readonly MountedVolume[] }> {
  const { deps, subject, mounts, signal } = input;
  const { desired } = subject.resolved;
  const declared = desired.volumes.filter(({ key }) => !isAnonymousKey(key));
  const inspect = async (name: string) => (await deps.payloads?.inspectVolume(name, signal)) ?? null;
  const volumes: MountedVolume[] = [];
  for (const { key, name, external } of declared) {
    // The node of a Swarm volume may be unknown, which must not prevent a backup that leaves the volume out.
    const facts = await inspect(name).catch((error: unknown) =>
      desired.swarm && error instanceof Fault && !isWanted(input, key, external, error) ? null : Promise.reject(error),
    );
    volumes.push({ key, name, external, facts, isUndeclared: false });
  }
  const anonymous: DataLocation[] = [];
  for (const name of new Set(mounts.filter(({ kind }) => kind === 'volume').map(({ source }) => source))) {
    if (declared.some((volume) => volume.name === name)) continue;
    if (/^[0-9a-f]{64}$/.test(name)) {
      anonymous.push(selectAnonymous(input, name));
      continue;
    }
    const facts = await inspect(name);
    const isOwn = facts?.labels['com.docker.compose.project'] === desired.project;
    const label = facts?.labels['com.docker.compose.volume'] ?? name;
    const key = isOwn && volumes.every((volume) => volume.key !== label) ? label : name;
    volumes.push({ key, name, external: !isOwn, facts, isUndeclared: true });
  }
  return { locations: [...volumes.map((volume) => selectNamed(input, volume)), ...anonymous], volumes };
}

function isWanted({ settings, optOuts }: CaptureInput, key: string, external: boolean, { code }: Fault): boolean {
  const location: BackupDataSource = { kind: 'volume', name: key };
  // No service mounts the volume, so it exists on no node.
  if (code === 'PAYLOAD_MISSING') return false;
  if (matchesAnyGlob(optOuts, location)) return false;
  return external ? settings.externalVolumes?.includes(key) === true : isIncludedInBackup(settings, location);
}

function selectNamed(input: CaptureInput, { key, name, external, facts, isUndeclared }: MountedVolume): DataLocation {
  const { settings, skipsMissing } = input;
  const location: BackupDataSource = { kind: 'volume', name: key };
  const mounts = listMountsOf(input, name);
  const base = { type: external ? 'external-volume' : 'volume', location, source: name, mounts } as const;
  if (facts && isTmpfsVolume(facts)) return { ...base, verdict: null };
  if (external ? matchesAnyGlob(input.optOuts, location) : !isIncludedInBackup(settings, location))
    return { ...base, verdict: excluded('excluded', `volume ${key} is excluded`) };
  if (external && !settings.externalVolumes?.includes(key)) {
    const inclusion = `add ${key} to \`backup.externalVolumes\``;
    return { ...base, ...leaveUncovered(location, 'not-included', `volume ${name} is external`, inclusion) };
  }
  const isUnlocated = !facts && input.subject.resolved.desired.swarm !== undefined;
  if (isUnlocated && (mounts.length === 0 || matchesAnyGlob(input.optOuts, location)))
    return { ...base, verdict: excluded('excluded', `volume ${key} is excluded`) };
  if (skipsMissing && !facts) return { ...base, verdict: excluded('missing', `volume ${name} does not exist`) };
  const identity = { kind: 'volume', name: key, ...(isUndeclared ? { undeclared: true as const } : {}) } as const;
  return { ...base, verdict: CAPTURED, capture: toCapture(input, location, identity, name) };
}

function selectAnonymous(input: CaptureInput, name: string): DataLocation {
  const mounts = listMountsOf(input, name);
  const order = sortByStartOrder(input.subject.resolved.desired.services).map((service) => service.name);
  // With `volumes_from`, several services mount the volume. It belongs to the one that starts first, even if that is a
  // one-shot whose container was pruned.
  const { desired } = input.subject.resolved;
  const provided = listProvidedVolumes(desired, input.deps.state.stack.storage.get(desired.stack)?.uses);
  const users = [...mounts, ...provided.filter(({ location }) => location.name === name)];
  const { service, target } = order.flatMap((first) => users.filter((m) => m.service === first))[0] ?? mounts[0]!;
  const location: BackupDataSource = { kind: 'anonymous', name: `${service}:${target}` };
  const base = { type: 'anonymous-volume', location, source: name, mounts } as const;
  const subject = describeAnonymousVolume(service, target);
  if (!isIncludedInBackup(input.settings, location))
    return { ...base, verdict: excluded('excluded', `${subject} is excluded`) };
  const leaveOut = (reason: string, detail: string, inclusion: string): DataLocation => ({
    ...base,
    ...leaveUncovered(location, reason, detail, inclusion),
  });
  if (!order.includes(service))
    return leaveOut('undeployed-service', `${subject} belongs to a deploy that failed`, 'finish that deploy');
  if (input.mounts.some((m) => m.service === service && m.target === target && isOtherAnonymous(m, name)))
    return leaveOut('replicated', `${subject} differs between the replicas`, 'mount a named volume there');
  const identity = { kind: 'anonymous', name: location.name, anonymous: { service, target } } as const;
  return { ...base, verdict: CAPTURED, capture: toCapture(input, location, identity, name) };
}

/** The anonymous volume of a Swarm task cannot be read at rest, because it ends with the task. */
export function selectTaskVolume({ optOuts }: CaptureInput, { service, target, location: volume }: Use): DataLocation {
  const location: BackupDataSource = { kind: 'anonymous', name: `${service}:${target}` };
  const source = (volume.kind === 'volume' && volume.name) || location.name;
  const mounts = [{ service, target, source, kind: 'volume', isWritable: true } as const];
  const subject = describeAnonymousVolume(service, target);
  const decision = matchesAnyGlob(optOuts, location)
    ? { verdict: excluded('excluded', `${subject} is excluded`) }
    : leaveUncovered(location, 'ends-with-task', `${subject} ends with its Swarm task`, 'mount a named volume there');
  return { type: 'anonymous-volume', location, source, mounts, ...decision };
}

const isOtherAnonymous = ({ source }: LiveMount, name: string): boolean =>
  source !== name && /^[0-9a-f]{64}$/.test(source);

const listMountsOf = ({ mounts }: CaptureInput, name: string): readonly LiveMount[] =>
  mounts.filter(({ kind, source }) => kind === 'volume' && source === name);

function toCapture(
  input: CaptureInput,
  location: BackupDataSource,
  identity: BackupSource['identity'],
  name: string,
): BackupSource {
  const mounts = listMountsOf(input, name);
  return {
    location,
    identity,
    source: { kind: 'volume', name },
    exclude: listExcludedPaths(input.settings, location),
    services: listWriters(mounts),
  };
}
