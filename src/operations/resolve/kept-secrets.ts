// Keeps the secret values that containers get, so that any later process can redact them while such a container exists.
// A container's log outlives a rotation in the vault, a SOPS file, the overlay or an external store.

import { ignoreFault } from '../../core/fault.ts';
import { digestParts } from '../../core/render/content-digests.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import { listServices } from '../../core/swarm/service-report.ts';
import type { Envelope } from '../../ports/vault.ts';
import type { KeptSecrets } from '../../state/records/kept-secrets.ts';
import type { HostFile } from '../../state/records/resolve.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from './evaluated-stack.ts';
import { hidePastSecrets, recordPastSecrets } from './past-secrets.ts';
import { hideSecretFiles } from './secret-files.ts';

const NOTHING_KEPT: KeptSecrets = { versions: [], coversDeployed: false };

export const hasSecretFiles = ({ hasPrivateEnv, decrypted, overlay, swarm }: Desired): boolean =>
  Boolean(hasPrivateEnv || decrypted || overlay || swarm);

/** The IDs of the versions that this process already redacts. */
const hiddenVersions = new WeakMap<Envelope, Set<string>>();

function getHiddenVersions(envelope: Envelope): Set<string> {
  const ids = hiddenVersions.get(envelope) ?? new Set();
  hiddenVersions.set(envelope, ids);
  return ids;
}

/**
 * Returns null if `work` throws a Fault. An unusable encryption key must not stop a deploy that needs it only to keep
 * secrets for redaction. The stack's logs are withheld instead.
 */
export const nullOnFault = <Result>(work: () => Promise<Result>): Promise<Result | null> =>
  Promise.try(work).catch(ignoreFault);

/** Stores the secret values encrypted, and returns whether that worked. Call this before a container gets them. */
export async function keepSecrets(
  deps: Dependencies,
  stack: string,
  { secretValues = new Map() }: Model,
  absoluteFiles?: readonly HostFile[],
): Promise<boolean> {
  const { state, envelope } = deps;
  await recordPastSecrets(deps, stack, secretValues, { isComplete: true });
  await hideSecretFiles(deps, stack, absoluteFiles);
  const values = [...new Set(secretValues.values().flatMap((forms) => [...forms]))];
  if (!envelope || values.length === 0) return true;
  const { keptSecrets } = state.stack;
  const version = await nullOnFault(async () => {
    const [recipient, text] = [await envelope.recipient(), JSON.stringify([...values].sort())];
    const id = digestParts(state.controller.salt.get() ?? '', recipient, text);
    const known = keptSecrets.get(stack)?.versions.find((candidate) => candidate.id === id);
    return { id, sealed: known?.sealed ?? (await envelope.seal([recipient], text)) };
  });
  const kept = keptSecrets.get(stack) ?? NOTHING_KEPT;
  if (version === null) {
    keptSecrets.put(stack, { ...kept, coversDeployed: false });
    return false;
  }
  getHiddenVersions(envelope).add(version.id);
  keptSecrets.put(stack, { ...kept, versions: [...kept.versions.filter(({ id }) => id !== version.id), version] });
  return true;
}

/**
 * Registers for redaction all kept values, the earlier values of each secret, and the secret files on the node. Returns
 * whether the kept values include those of the deployed version.
 */
export async function hideKeptSecrets(deps: Dependencies, stack: string): Promise<boolean> {
  const { state, envelope, hide } = deps;
  await hideSecretFiles(deps, stack);
  if (!envelope) return false;
  await hidePastSecrets(deps, stack);
  const { versions, coversDeployed } = state.stack.keptSecrets.get(stack) ?? NOTHING_KEPT;
  const hidden = getHiddenVersions(envelope);
  for (const { id, sealed } of versions) {
    const text = hidden.has(id) ? null : await nullOnFault(() => envelope.open(sealed));
    if (text === null) continue;
    for (const value of JSON.parse(text) as readonly string[]) hide(value);
    hidden.add(id);
  }
  return coversDeployed && versions.every(({ id }) => hidden.has(id));
}

/**
 * Deletes each kept set of secret values once all containers or Swarm services that may have it (its `holders`) are
 * gone. Call this at the end of a successful deploy, before the deploy is recorded.
 */
export async function pruneKeptSecrets(
  { state, store, envelope }: Dependencies,
  { name, resolved, index }: EvaluatedStack,
  signal: AbortSignal,
): Promise<void> {
  const { keptSecrets } = state.stack;
  const { desired } = resolved;
  const before = keptSecrets.get(name);
  if (!envelope || (before === null && resolved.secrets.length === 0 && !hasSecretFiles(desired))) return;
  // A takeover or a changed file may have needed no new container, and then nothing has kept the values yet.
  const isKept = before?.coversDeployed === true && store.applied(name)?.desired.digest === desired.digest;
  const coversDeployed = isKept || ((await nullOnFault(() => resolved.keepSecrets(signal))) ?? false);
  // The ended tasks of a Swarm service have logs too.
  const existing = desired.swarm
    ? listServices(index.observed.swarm, desired.project).map(({ ID }) => ID)
    : (index.containers.get(desired.project) ?? []).map(({ id }) => id);
  const versions = (keptSecrets.get(name)?.versions ?? [])
    .filter(({ holders }) => holders?.some((id) => existing.includes(id)) ?? true)
    .map((version) => ({ holders: existing, ...version }));
  keptSecrets.put(name, { versions, coversDeployed });
}
