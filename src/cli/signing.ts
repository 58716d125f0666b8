// Shared by the commands that sign in the user's clone: opens the clone and checks the signing key and flags.

import type { CloneAuthority } from '../app/clone/authority.ts';
import type { CloneService, Signer } from '../app/clone/clone-service.ts';
import { Fault } from '../core/fault.ts';
import { parseDuration } from '../core/spec/duration.ts';
import { formatInstant, parseTimestamp } from '../core/spec/kinds/request.ts';
import { UsageError } from '../core/usage-error.ts';
import { type CommandContext, type Flags, textFlag } from './command.ts';

export async function openCloneService({ clone }: Pick<CommandContext, 'clone'>): Promise<CloneService> {
  if (!clone) throw new Error('this command needs a way to open a clone');
  const { CloneService } = await import('../app/clone/clone-service.ts');
  return new CloneService(await clone());
}

/** Returns null if the current directory is not in a git clone. */
export async function tryOpenCloneService(context: Pick<CommandContext, 'clone'>): Promise<CloneService | null> {
  const { nullIfAbsent } = await import('../app/clone/authority.ts');
  return openCloneService(context).catch(nullIfAbsent);
}

const SIGNING_HELP = `
  ssh      git config gpg.format ssh
           git config user.signingkey ~/.ssh/id_ed25519.pub
  openpgp  git config gpg.format openpgp
           git config user.signingkey FINGERPRINT
  help     only signed statements count; use a key that the policy lists for you`;

/**
 * Throws a UsageError that shows the required git configuration if there is no key, and SIGNING_FAILED for a locked
 * one.
 */
export async function requireSigner(
  service: CloneService,
  authority: Pick<CloneAuthority, 'signers'>,
  { keepsConfiguredKey = false } = {},
): Promise<Signer> {
  const signer = await service.identifySigner(authority, keepsConfiguredKey);
  const { format, hasKey, problem } = signer.signing;
  if (format !== 'ssh' && format !== 'openpgp')
    throw new UsageError(`gpg.format is ${format}, but statements must be signed with SSH or OpenPGP${SIGNING_HELP}`);
  if (!hasKey) throw new UsageError(`git has no signing key configured in this clone${SIGNING_HELP}`);
  if (problem !== undefined) throw new Fault('SIGNING_FAILED', problem);
  return signer;
}

/** Formats the signer as `anna (ssh SHA256:…)`. Some keys cannot be identified until git signs with them. */
export function formatSigner({ signing, principal }: Signer): string {
  if (signing.fingerprint === null) return `the owner of git's ${signing.format} signing key`;
  return `${principal ?? 'not in the policy'} (${signing.format} ${signing.fingerprint})`;
}

/** Like `formatSigner`, but leaves out the fingerprint of a key that the policy knows. */
export const nameSigner = (signer: Signer): string => signer.principal ?? formatSigner(signer);

/** Returns the checked-out branch. If HEAD is detached, throws a UsageError that suggests `alternative`. */
export function requireBranch({ branch }: Pick<CloneAuthority, 'branch'>, alternative: string): string {
  if (branch !== null) return branch;
  throw new UsageError(
    `HEAD is detached, so a new commit would be lost\n  help     git switch BRANCH first, or ${alternative}`,
  );
}

/** Reads a future time, given as a duration from now such as `7d` or as in a request file. */
export function instantFlag(flags: Flags, name: string, nowMs: number): number | undefined {
  const text = textFlag(flags, name);
  if (text === undefined) return undefined;
  const ms = parseDuration(text);
  const timeMs = ms === null ? parseTimestamp(text) : Math.floor((nowMs + ms) / 1000) * 1000;
  if (timeMs === null)
    throw new UsageError(`--${name} takes a duration such as 7d or a time such as 2030-01-31T12:00:00Z, not ${text}`);
  if (timeMs <= nowMs) throw new UsageError(`--${name} ${text} is not in the future (now is ${formatInstant(nowMs)})`);
  return timeMs;
}

/** Reads a flag whose text goes into a signed message, and so must be one line of visible characters. */
export function singleLineFlag(flags: Flags, name: string): string | undefined {
  const text = textFlag(flags, name);
  if (text === undefined) return undefined;
  if (text.trim() === '' || text.length > 2_000) throw new UsageError(`--${name} takes 1 to 2000 characters`);
  if (/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/u.test(text))
    throw new UsageError(`--${name} must be one line without invisible characters`);
  return text.trim();
}
