// Writes the archived secrets to the vault, and puts the previous values back after a failure.
import { Fault } from '../../core/fault.ts';
import { readArchive } from '../archive/read-archive.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { selectVaultValues } from './rotated-secrets.ts';
import { describeSecretCopies, findConfirmed, type PreviousVaultValue, planVaultWrites } from './vault-values.ts';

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
    for (const { scope, key, value, isShared } of writes) {
      const current = await findConfirmed(vault, key, scope);
      if (isShared ? current === null : current !== value) await vault.put(key, scope, value);
    }
    for (const { item, state } of describeSecretCopies(writes)) journal.report(item, state);
  }
  journal.report('secrets', `${journal.plan.vaultKeys.length} restored to the vault`, {
    phase: 'vault',
  });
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
  journal.report('secrets', 'rolled back to their previous values');
}
