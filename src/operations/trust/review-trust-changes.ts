// Reviews a branch's changes under trust/: which ones a controller would refuse, and which signatures are still
// missing.

import { toSafeLine } from '../../core/escape-text.ts';
import { ANCHOR_PATH, type AnchorHint, readAnchorHint } from '../../core/trust/anchor-hint.ts';
import { getTrustHelp } from '../../core/trust/authorisation-codes.ts';
import type { PolicyChain } from '../../core/trust/policy/policy-chain.ts';
import { parsePolicyPath, policyPath } from '../../core/trust/policy/policy-file.ts';
import type { CloneFile } from '../../ports/clone.ts';

export interface TrustChange {
  readonly path: string;
  /** Describes the change, as a phrase that follows the path. */
  readonly says: string;
  /** The next action, or an empty string if none is needed. */
  readonly help: string;
  /** True if a controller would refuse or ignore the change. */
  readonly isRefused: boolean;
}

/** The contents of the regular files in trust/ and trust/policy/, by path. */
export type TrustFiles = ReadonlyMap<string, Uint8Array>;

export const indexTrustFiles = (files: readonly CloneFile[]): TrustFiles =>
  new Map(files.map(({ path, bytes }) => [path, bytes]));

export interface TrustComparison {
  readonly base: TrustFiles;
  /** The files at the merge base. Later changes to the base branch are not attributed to this branch. */
  readonly fork: TrustFiles;
  readonly head: TrustFiles;
  /** The policy version in effect on the base branch, or 0 if there is none. */
  readonly inEffect: number;
}

const isSameContent = (a: Uint8Array | undefined, b: Uint8Array | undefined): boolean =>
  a === b || (a !== undefined && b !== undefined && Buffer.compare(a, b) === 0);

/** Returns the sorted paths that the branch changes. */
export function listChangedTrustPaths({ base, fork, head }: TrustComparison): readonly string[] {
  return [...new Set([...base.keys(), ...fork.keys(), ...head.keys()])]
    .filter((path) => !isSameContent(head.get(path), base.get(path)) && !isSameContent(head.get(path), fork.get(path)))
    .sort();
}

/** Finds changes that modify or remove the anchor or a policy version that has taken effect. */
export function findTrustViolations(sides: TrustComparison): readonly TrustChange[] {
  return listChangedTrustPaths(sides).flatMap((path) => {
    const headBytes = sides.head.get(path);
    const version = parsePolicyPath(path) ?? 0;
    if (path === ANCHOR_PATH && sides.base.has(path) && !isSameAnchor(headBytes, sides.base.get(path)))
      return refuseChange(
        path,
        headBytes === undefined
          ? 'is removed: signing commands would no longer work in git clones'
          : 'changes the anchor: controllers keep their configured anchor and ignore signatures made for the new one',
        "restore the file; the anchor can only be replaced on the controller's host",
      );
    if (version === 0 || version > sides.inEffect) return [];
    return refuseChange(
      path,
      headBytes === undefined
        ? 'is removed while in effect: controllers keep using it and accept no newer version'
        : 'is modified while in effect: controllers keep using the original and accept no newer version',
      'restore the file, and put changes in a new version: windlass trust policy new',
    );
  });
}

const refuseChange = (path: string, message: string, help: string): readonly TrustChange[] => [
  { path, says: message, help, isRefused: true },
];

function isSameAnchor(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  const parseHint = (bytes: Uint8Array | undefined): AnchorHint | null => {
    const parsed = bytes === undefined ? null : readAnchorHint(bytes);
    return parsed !== null && 'hint' in parsed ? parsed.hint : null;
  };
  const [before, after] = [parseHint(b), parseHint(a)];
  // Signatures do not name the genesis commit, so a pull request may correct one that a squash replaced.
  return (
    after !== null &&
    before !== null &&
    JSON.stringify({ ...after, genesis: before.genesis }) === JSON.stringify(before)
  );
}

/** Describes the changes of a branch without violations. The chain must come from the branch's files and signatures. */
export function describeTrustChanges(
  sides: TrustComparison,
  { effective, drift }: PolicyChain,
): readonly TrustChange[] {
  return listChangedTrustPaths(sides).map((path): TrustChange => {
    const version = parsePolicyPath(path) ?? 0;
    const accepted = { path, help: '', isRefused: false };
    if (!sides.head.has(path)) return { ...accepted, says: 'is removed; it was not in effect' };
    if (version === 0) return { ...accepted, says: 'is changed; controllers do not read it' };
    if (effective !== null && version <= effective.version)
      return { ...accepted, says: 'has all signatures and takes effect when merged' };
    if (drift === null || drift.version !== version) {
      const blocker = drift === null ? '' : `; ${policyPath(drift.version)} must take effect first`;
      return { ...accepted, says: `is not in effect${blocker}` };
    }
    if (drift.reason === 'policy-unsigned')
      return {
        ...accepted,
        says: `is not in effect until ${drift.missing} of ${drift.mayStillSign.join(', ')} sign it`,
        help: `windlass trust policy sign ${version}`,
      };
    const detail = drift.detail === '' ? '' : `: ${toSafeLine(drift.detail)}`;
    return { path, says: `is ignored: ${drift.reason}${detail}`, help: getTrustHelp(drift.reason), isRefused: true };
  });
}
