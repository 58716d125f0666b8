// Drops the tags that were deleted from the repository from the mirror. Anyone with push access can delete a tag, so
// the mirror keeps each tag without which a request could run that must not, or an older policy could return.
import { isClaimed, isTerminal } from '../../core/request/lifecycle.ts';
import { readGitObject } from '../../core/trust/signature/git-object.ts';
import { parseStatement, type StatementClaims } from '../../core/trust/statement.ts';
import type { Ledger } from '../../ports/ledger.ts';
import type { MirroredTag } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';
import { readStatementBatches } from './statement-index.ts';

/** The signature is not verified. One that is invalid today can become valid, for example with the next policy. */
interface SignedTag {
  readonly oid: string;
  readonly name: string;
  readonly claims: StatementClaims;
}

/** Throws GIT_* if the repository or the mirror cannot be read, and drops nothing then. */
export async function pruneTags(deps: Dependencies, signal: AbortSignal): Promise<void> {
  const ledger = deps.trust?.ledger;
  if (ledger) await deps.source.dropDeletedTags((tags) => selectDroppable(deps, ledger, tags), signal);
}

async function selectDroppable(
  deps: Dependencies,
  ledger: Ledger,
  tags: readonly MirroredTag[],
): Promise<readonly MirroredTag[]> {
  const refsByOid = Map.groupBy(tags, ({ oid }) => oid);
  const signed = await readSignedTags(deps, [...refsByOid.keys()]);
  const kept = new Set<MirroredTag | undefined>();
  for (const { oid, name } of selectNeeded(signed, ledger, deps.clock.nowMs())) {
    // One ref is enough to keep a statement, so that a flood of refs to it can be deleted too.
    const refs = refsByOid.get(oid) ?? [];
    kept.add(refs.find((tag) => tag.name === name) ?? refs[0]);
  }
  return tags.filter((tag) => tag.isDeleted && !kept.has(tag));
}

async function readSignedTags(deps: Dependencies, oids: readonly string[]): Promise<readonly SignedTag[]> {
  const signed: SignedTag[] = [];
  const entries = oids.map((oid) => ({ oid, isPolicy: false, subjects: [] }));
  for await (const objects of readStatementBatches(deps, entries))
    for (const object of objects) {
      const parse = parseStatement(object);
      if (parse.kind !== 'claims') continue;
      const read = readGitObject(object.type, object.bytes, { strict: true });
      if (read.kind === 'parsed' && read.object.kind === 'tag' && read.object.signature !== null)
        signed.push({ oid: object.oid, name: read.object.name, claims: parse.claims });
    }
  return signed;
}

function selectNeeded(signed: readonly SignedTag[], ledger: Ledger, nowMs: number): readonly SignedTag[] {
  const stops = ledger.stops();
  const storedOids = new Set(stops.map(({ object }) => object.oid));
  const known = [...signed.map(({ claims }) => claims), ...stops.flatMap(({ received }) => received?.statement ?? [])];
  const withdrawn = new Set(known.filter(({ type }) => type === 'withdraw').map(({ subject }) => subject));
  const snapshots = ledger.snapshots();
  const ended = new Set(snapshots.filter(({ state }) => isTerminal(state)).map(({ subject }) => subject));
  const claimed = new Set(snapshots.filter(isClaimed).map(({ subject }) => subject));
  return signed.filter(({ oid, claims: { type, subject, expiresMs } }) => {
    if (type === 'policy') return true;
    if (type === 'reject' || type === 'withdraw') return !storedOids.has(oid);
    // A claimed request is verified once more before it starts, and a refusal at that point is final.
    if (claimed.has(subject)) return true;
    // What a withdrawal takes back depends on who requested first, and on the date of the signer's approval.
    return withdrawn.has(subject) && !ended.has(subject) && expiresMs > nowMs;
  });
}
