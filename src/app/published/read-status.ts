// Fetches and verifies the controller's status document in a clone.

import { oneLine } from '../../core/escape-text.ts';
import { Fault } from '../../core/fault.ts';
import {
  getStatusRef,
  STATUS_STALE_MS,
  type StatusIdentity,
  type StatusReading,
  type StatusUnknownReason,
} from '../../core/published/document.ts';
import { parseStatusDocument } from '../../core/published/parse-document.ts';
import { ANCHOR_PATH, readAnchorHint } from '../../core/trust/anchor-hint.ts';
import { readPolicy } from '../../core/trust/policy/policy-file.ts';
import type { Clone } from '../../ports/clone.ts';
import { nullIfAbsent, POLICY_FOLDER, readTrustAtCommit } from '../clone/authority.ts';

const REPLACED_HELP = 'someone with push access may have replaced it; the controller overwrites it at its next refresh';
const HELP: Readonly<Record<Exclude<StatusUnknownReason, 'untrusted-key'>, string>> = {
  'not-published': "set sources[].status in the controller's windlass.yaml, or run this on the controller's host",
  'no-remote': "add the fleet's repository with git remote add origin URL, or run this on the controller's host",
  unreachable: 'check that git fetch works in this clone',
  oversized: REPLACED_HELP,
  malformed: REPLACED_HELP,
  'bad-signature': REPLACED_HELP,
  'other-fleet': REPLACED_HELP,
  'rolled-back': REPLACED_HELP,
};

function unknown(reason: keyof typeof HELP, detail: string): StatusReading {
  return { kind: 'unknown', reason, detail: oneLine(detail).slice(0, 500), help: HELP[reason] };
}

/**
 * Returns the verified document, or why there is none. The fleet is the one that `commit` names, by default HEAD.
 * A missing, unreachable or refused document is a result, not an error.
 */
export async function readPublishedStatus(
  clone: Clone,
  nowMs: number,
  commit?: string,
  remote?: string,
): Promise<StatusReading> {
  try {
    return await readAndVerify(clone, nowMs, commit ?? (await clone.head()).commit, remote);
  } catch (error) {
    if (error instanceof Fault) return unknown('unreachable', error.message);
    throw error;
  }
}

async function readAndVerify(
  clone: Clone,
  nowMs: number,
  commit: string | null,
  remote?: string,
): Promise<StatusReading> {
  const { status } = clone;
  const identity = await readIdentity(clone, commit);
  const ref = getStatusRef(identity);
  const fetched = await status.fetch(ref, remote);
  if (fetched.kind !== 'fetched') return unknown(fetched.kind, fetched.detail);
  const key = status.identifySigner(fetched);
  if (key === null) return unknown('bad-signature', 'its signature is invalid');
  const pinned = await status.listPinnedKeys(ref);
  const named = identity && commit ? await listPolicyKeys(clone, nowMs, commit) : [];
  const refuseKey = (why: string, help: string): StatusReading => ({
    kind: 'unknown',
    reason: 'untrusted-key',
    detail: oneLine(`it is signed by ${key}, but ${why}`),
    help: `it may be forged; only if windlass doctor on the controller shows this key, ${help}`,
  });
  if (pinned.length > 0 && !pinned.includes(key))
    return refuseKey(`this clone trusts ${pinned.join(', ')}`, `run git config windlass.${ref}.key FINGERPRINT`);
  if (named === null && pinned.length === 0)
    return refuseKey(
      'the policy with statusKeys is not in effect in this clone',
      'set WINDLASS_STATUS_KEY to it; otherwise run git fetch --tags',
    );
  if (named?.length && !named.includes(key))
    return refuseKey(`the policy names ${named.join(', ')}`, 'add it to statusKeys in a new policy version');
  const parsed = parseStatusDocument(fetched.bytes);
  if ('error' in parsed) return unknown('malformed', parsed.error);
  const { document } = parsed;
  if (document.identity?.fleet !== identity?.fleet || document.identity?.environment !== identity?.environment)
    return unknown('other-fleet', 'it belongs to another fleet or environment');
  const seen = await status.readSequence(ref, key);
  if (document.sequence < seen) return unknown('rolled-back', 'it is older than one that this clone has already seen');
  // The clone pins the first signing key that it accepts, that is, stores it in its git config. That includes a key
  // from the policy, so that checking out a branch with a forged trust/ folder cannot replace it.
  const pin = pinned.length === 0;
  const isFirstUse = pin && named?.length === 0;
  if (pin || document.sequence > seen) await status.remember(ref, key, document.sequence, { pin });
  const ageMs = Math.max(0, nowMs - document.publishedAtMs);
  // A date in the future would otherwise look fresh for as long as it lies ahead.
  const isStale = Math.abs(nowMs - document.publishedAtMs) > STATUS_STALE_MS;
  return { kind: 'verified', document, ageMs, isStale, key, isFirstUse };
}

export async function readIdentity(clone: Clone, commit: string | null): Promise<StatusIdentity | null> {
  const file = commit === null ? null : await clone.file(commit, ANCHOR_PATH);
  if (file === null) return null;
  const parsed = readAnchorHint(file.bytes);
  if ('error' in parsed) throw new Fault('CLONE_REFUSED', `${ANCHOR_PATH}: ${parsed.error}`);
  return { fleet: parsed.hint.fleet, environment: parsed.hint.environment };
}

/**
 * Returns the `statusKeys` of the policy in effect. Returns null if only a later version has some: its signatures may
 * be tags that an attacker deleted, which must not bring back trust on first use.
 */
async function listPolicyKeys(clone: Clone, nowMs: number, commit: string): Promise<readonly string[] | null> {
  const files = await clone.files(commit, POLICY_FOLDER);
  const naming = files.filter(({ bytes }) => Buffer.from(bytes).includes('statusKeys'));
  const versions = naming.flatMap((file) => readPolicy(file).version ?? []).filter(({ policy }) => policy.statusKeys);
  if (versions.length === 0) return [];
  const effective = (await readTrustAtCommit(clone, nowMs, commit).catch(nullIfAbsent))?.policy;
  const isSuperseded = effective !== undefined && versions.every(({ version }) => version < effective.version);
  return effective?.policy.statusKeys ?? (isSuperseded ? [] : null);
}
