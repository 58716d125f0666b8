// Accepts a tip only if it descends from the last accepted commit. The operator must approve a force push or another
// repository on the controller's host. A pushed signature would not do, because a later force push could replay it.
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';
import { rememberOverlayIfSafe } from '../overlay/setting.ts';

const MAX_UNPUSHED_COMMITS = 100;

/** Returns the last tip that the controller rejected for its rewritten history, or null. */
export const readRewrittenTip = ({ state, source }: Dependencies): string | null =>
  state.source.rewrittenTips.get(source.spec.name);

/**
 * Records a tip that was rejected for its rewritten history, so that the controller can tell later, even after a
 * restart, whether that tip was accepted or replaced.
 */
export function recordRewrittenTip(deps: Dependencies, tip: string): void {
  if (readRewrittenTip(deps) !== tip) deps.state.source.rewrittenTips.put(deps.source.spec.name, tip);
}

/**
 * Returns HISTORY_REWRITTEN or COMMIT_NOT_PUSHED unless `tip` descends from the accepted commit or none was accepted
 * yet. It checks the ledger as well as the state, because restoring the state does not roll the ledger back.
 */
export async function checkAncestry(deps: Dependencies, tip: string): Promise<Fault | null> {
  const { source, state, trust } = deps;
  const accepted = new Set([state.source.acceptedCommits.get(source.spec.name), trust?.ledger?.acceptedTip()]);
  for (const commit of accepted)
    if (typeof commit === 'string' && commit !== tip && !(await descendsFrom(deps, tip, commit))) {
      if (await isBackFromStandby(deps, tip, commit)) continue;
      return (await findUnpushedFault(deps, tip, commit)) ?? createRewrittenFault(deps, tip, commit);
    }
  return null;
}

/**
 * True if the operator has switched back from another repository, and all that `tip` lacks are requests that were added
 * there. The source has then lost nothing that it ever had. The ledger keeps what those requests did.
 */
async function isBackFromStandby(deps: Dependencies, tip: string, accepted: string): Promise<boolean> {
  const { source, state } = deps;
  const left = state.source.leftCommits.get(source.spec.url);
  const isFromElsewhere =
    state.source.lastSpec.get()?.url !== source.spec.url &&
    accepted === state.source.acceptedCommits.get(source.spec.name);
  if (left === null || !isFromElsewhere || !(await descendsFrom(deps, tip, left))) return false;
  const { onlyAddsRequests } = await import('./request-changes.ts');
  let commit = accepted;
  for (let count = 0; count < MAX_UNPUSHED_COMMITS; count++) {
    const [parent, ...others] = (await source.commit(commit).catch(ignoreCodes('GIT_OBJECT_MISSING')))?.parents ?? [];
    if (parent === undefined || others.length > 0 || !(await onlyAddsRequests(source, parent, commit))) return false;
    if (await descendsFrom(deps, tip, parent)) return true;
    commit = parent;
  }
  return false;
}

/**
 * When the repository URL has changed, records the last commit that was accepted from the former URL. Call it before a
 * commit of the new repository is accepted. An existing record is kept, because after a crash it is the right one.
 */
function recordLeftSource({ source, state }: Dependencies): void {
  const { lastSpec, acceptedCommits, leftCommits } = state.source;
  const last = lastSpec.get();
  const commit = acceptedCommits.get(source.spec.name);
  if (last && commit !== null && last.url !== source.spec.url && leftCommits.get(last.url) === null)
    leftCommits.put(last.url, commit);
}

/** Whether the source reported that this object does not exist, as opposed to being damaged or unreadable. */
export const isObjectMissing = (error: unknown, oid: string): error is Fault =>
  error instanceof Fault && error.code === 'GIT_OBJECT_MISSING' && error.data['oid'] === oid;

/** Whether `tip` descends from `from`. */
export async function descendsFrom({ source }: Dependencies, tip: string, from: string): Promise<boolean> {
  try {
    return await source.descends(tip, from);
  } catch (error) {
    // A different repository lacks the commit altogether. Any other read error proves nothing about ancestry.
    if (isObjectMissing(error, from)) return false;
    throw error;
  }
}

/**
 * Whether `tip` descends from a recent ancestor of `accepted`. False for another repository, and for one that lacks
 * more of the accepted history than the few commits that a takeover makes.
 */
async function sharesHistory(deps: Dependencies, tip: string, accepted: string): Promise<boolean> {
  let commit = accepted;
  for (let count = 0; count < MAX_UNPUSHED_COMMITS; count++) {
    const parent = (await deps.source.commit(commit).catch(ignoreCodes('GIT_OBJECT_MISSING')))?.parents[0];
    if (parent === undefined) return false;
    if (await descendsFrom(deps, tip, parent)) return true;
    commit = parent;
  }
  return false;
}

/**
 * Returns COMMIT_NOT_PUSHED if the accepted commit was read from a local checkout, and is ahead of the history that the
 * checkout shares with the present source.
 */
async function findUnpushedFault(deps: Dependencies, tip: string, accepted: string): Promise<Fault | null> {
  const { source, state } = deps;
  const checkout = state.source.lastSpec.get()?.url;
  if (!checkout?.startsWith('/') || checkout === source.spec.url) return null;
  if (!(await sharesHistory(deps, tip, accepted))) return null;
  return new Fault(
    'COMMIT_NOT_PUSHED',
    `${accepted.slice(0, 12)} was applied from ${checkout} and has not been pushed: ${source.spec.ref} is at ${tip.slice(0, 12)}`,
    { data: { tip, source: source.spec.url, before: checkout } },
  );
}

function createRewrittenFault({ source, state }: Dependencies, tip: string, accepted: string): Fault {
  const before = state.source.lastSpec.get();
  const previousUrl = before !== null && before.url !== source.spec.url ? before.url : null;
  return new Fault(
    'HISTORY_REWRITTEN',
    `${source.spec.ref} is at ${tip.slice(0, 12)}, which does not descend from ${accepted.slice(0, 12)}, the last accepted commit`,
    { data: { tip, ...(previousUrl === null ? {} : { source: source.spec.url, before: previousUrl }) } },
  );
}

/**
 * Stores `tip` as accepted, along with its source. Throws HISTORY_REWRITTEN if it does not descend from the last
 * accepted commit, unless `rewritten` is set. Throws PLAN_STALE if another process accepts a commit concurrently.
 */
export async function acceptRevision(
  deps: Dependencies,
  tip: string,
  options: { readonly rewritten?: boolean } = {},
): Promise<void> {
  const { source, state, trust } = deps;
  const ledger = trust?.ledger;
  const before = ledger?.acceptedTip() ?? null;
  if (options.rewritten !== true) {
    const fault = await checkAncestry(deps, tip);
    if (fault) throw fault;
  }
  recordLeftSource(deps);
  if (ledger && !ledger.acceptTip(tip, before, deps.clock.nowMs()))
    throw new Fault(
      'PLAN_STALE',
      `another process changed the accepted commit, which was ${before?.slice(0, 12) ?? 'none'}`,
    );
  await source.pin('accepted', tip);
  state.source.acceptedCommits.put(source.spec.name, tip);
  state.source.lastSpec.put(source.spec);
  if (state.source.leftCommits.get(source.spec.url) !== null) state.source.leftCommits.delete(source.spec.url);
  await rememberOverlayIfSafe(deps);
}
