// Writes the archived secrets to the vault, keeps the values that they replace, and puts those back after a failure.

import { WAITING_PREFIX } from '../../core/archive/sealed-path.ts';
import { Fault } from '../../core/fault.ts';
import { formatStackAddress } from '../../core/state/stack-address.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { sha256 } from '../../engine/digest.ts';
import type { Vault } from '../../ports/vault.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { listSealedFiles, selectVaultValues } from './rotated-secrets.ts';
import {
  describeSecretCopies,
  findConfirmed,
  type PreviousVaultValue,
  planVaultWrites,
  type VaultWrite,
} from './vault-values.ts';

/** Runs before the stack is rendered, so that rendering finds the archived secrets instead of generating new ones. */
export async function restoreSecrets(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { vault, envelope, archives } = journal.ctx.deps;
  const { stack, target } = journal.plan;
  if (journal.plan.vaultKeys.length > 0) {
    if (!vault || !envelope || !archives)
      throw new Fault('VAULT_UNREACHABLE', 'cannot restore the archived secrets: no vault is configured');
    const { manifest } = await readArchive(archives, journal.plan.archive);
    const content = {
      values: await selectVaultValues(journal.ctx.deps, manifest, journal.plan, signal),
      stack,
      target,
      group: manifest.group,
    };
    const sealed = journal.record.vaultBefore;
    // A resumed restore must base its writes on the values from before its first attempt.
    const saved = sealed === null ? null : (JSON.parse(await envelope.open(sealed)) as readonly PreviousVaultValue[]);
    const { writes, before } = await planVaultWrites(content, async (key, scope) => {
      const previous = saved?.find((entry) => entry.key === key && entry.scope === scope);
      if (previous && (previous.value !== null || scope === `stack/${target}`)) return previous.value;
      const current = await findConfirmed(vault, key, scope);
      // A shared key that was unset now has either this restore's value or one that the operator has set since.
      return previous && current === previous.written ? null : current;
    });
    journal.save({ vaultBefore: await envelope.seal([await envelope.recipient()], JSON.stringify(before)) });
    for (const write of writes) {
      const { scope, key, value, isShared } = write;
      const current = await findConfirmed(vault, key, scope);
      if (!journal.plan.made.enclosed) await keepNewerValues(journal, vault, write, current);
      if (isShared ? current === null : current !== value) await vault.put(key, scope, value);
    }
    for (const { item, state } of describeSecretCopies(writes)) journal.report(item, state);
  }
  await mentionWaitingFiles(journal);
  journal.report('secrets', `${journal.plan.vaultKeys.length} restored to the vault`, {
    phase: 'vault',
  });
}

/** The key is the same on each attempt of a restore, and stays within the vault's limit of 200 characters. */
const toSpareKey = ({ record }: RestoreJournal, key: string, kind: 'replaced' | 'waiting'): string =>
  `${key.slice(0, 180)}.${kind}-${sha256(`${record.id} ${key}`).slice(-8)}`;

function addRemark(journal: RestoreJournal, remark: string): void {
  journal.save({ secretRemarks: [...new Set([...(journal.record.secretRemarks ?? []), remark])] });
}

/** Runs before the write, so that no crash loses a value. The safety archive is optional, and so cannot serve for this. */
async function keepNewerValues(
  journal: RestoreJournal,
  vault: Vault,
  { scope, key, value, waiting, isShared, copyOf }: VaultWrite,
  current: string | null,
): Promise<void> {
  const { ctx, plan } = journal;
  // A bare name could also mean the stack's copies on other nodes.
  const flag = `--scope ${isShared || ctx.nodeNames.length === 1 ? scope : `stack/${formatStackAddress(plan.target)}`}`;
  const keep = async (kind: 'replaced' | 'waiting', newer: string): Promise<void> => {
    const spare = toSpareKey(journal, key, kind);
    await vault.put(spare, scope, newer);
    const command = `windlass vault get ${spare} ${flag} --reveal | windlass vault set ${key} ${flag}`;
    addRemark(journal, `secret ${key} has its archived value, and \`${command}\` sets the ${kind} one`);
  };
  if (current !== null && current !== value && !isShared) await keep('replaced', current);
  else if (current === null && copyOf)
    addRemark(
      journal,
      `secret ${key} has its archived value, and \`windlass vault rm ${key} ${flag} --yes\` returns to the shared one`,
    );
  // The data may already have had the waiting value, which by now only the archive holds.
  if (waiting && waiting !== current && plan.target === plan.stack) await keep('waiting', waiting);
}

async function mentionWaitingFiles(journal: RestoreJournal): Promise<void> {
  const { made, stack, target } = journal.plan;
  if (made.enclosed || getProjectName(target) !== getProjectName(stack)) return;
  const { id, manifest } = await readArchive(requireArchiveTools(journal.ctx.deps).archives, journal.plan.archive);
  if (!listSealedFiles(manifest).some(({ path }) => path.startsWith(WAITING_PREFIX))) return;
  const command = `windlass backups extract ${id.slice(0, 12)} ${WAITING_PREFIX.slice(0, -1)} --to waiting`;
  addRemark(journal, `newer host files or secrets waited to be deployed, and \`${command}\` gets them`);
}

export async function rollBackSecrets(journal: RestoreJournal): Promise<void> {
  const { vault, envelope } = journal.ctx.deps;
  const sealed = journal.record.vaultBefore;
  if (sealed === null || !vault || !envelope) return;
  const values = JSON.parse(await envelope.open(sealed)) as readonly PreviousVaultValue[];
  for (const { scope, key, value, written, isSpared } of values) {
    if (isSpared) continue;
    const current = await findConfirmed(vault, key, scope);
    if (current === value) continue;
    // The operator has changed this shared secret since, and other stacks may depend on it.
    if (written !== undefined && current !== written)
      journal.report(`secret ${key}`, `was changed in ${scope} during the restore; keeping the new value`);
    else if (value === null) await vault.remove(key, scope);
    else await vault.put(key, scope, value);
  }
  for (const { scope, key, value, isSpared } of values) {
    if (isSpared || value === null) continue;
    const spare = toSpareKey(journal, key, 'replaced');
    if ((await vault.find(spare, [scope])) === value) await vault.remove(spare, scope);
  }
  journal.report('secrets', 'rolled back to their previous values', { secretRemarks: [] });
}
