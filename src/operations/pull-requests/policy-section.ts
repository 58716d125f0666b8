// The comment section for changes under trust/: what a new policy version changes, and who must still sign it.
import { code, codeBlock, joinBlocks, list, text } from '../../core/markdown/markdown.ts';
import { ANCHOR_PATH } from '../../core/trust/anchor-hint.ts';
import { diffPolicies } from '../../core/trust/policy/describe-policy.ts';
import { type PolicyChain, type PolicyDrift, resolvePolicyChain } from '../../core/trust/policy/policy-chain.ts';
import { hashFileBytes, parsePolicyPath, policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import type { Dependencies } from '../dependencies.ts';
import { readBoundedFile } from '../trust/bounded-file.ts';
import { loadPolicySnapshot, type PolicySnapshot } from '../trust/policy-snapshot.ts';
import {
  describeTrustChanges,
  findTrustViolations,
  type TrustChange,
  type TrustFiles,
} from '../trust/review-trust-changes.ts';
import { readStatementsUpToLimit } from '../trust/statement-index.ts';
import type { Section, SectionInput } from './section.ts';

const MAX_CHANGED_FILES = 10;
const MAX_COMMITS = 10_000;

const isTrustPath = (path: string): boolean => path === ANCHOR_PATH || parsePolicyPath(path) !== null;

export async function describePolicySection(input: SectionInput): Promise<Section | null> {
  const { ctx, source, snapshot, head, base, mergeCommit } = input;
  const paths = input.changedPaths.filter(isTrustPath);
  if (paths.length === 0) return null;
  if (!ctx.deps.trust?.anchor)
    return {
      markdown:
        "### Policy\n\nThe controller has no trust anchor yet. After the merge, add the block that `windlass trust init` printed to the controller's `windlass.yaml`.",
      state: 'success',
      description: 'The policy takes effect once the controller has its anchor',
    };
  if (paths.length > MAX_CHANGED_FILES)
    return {
      markdown: `### Policy\n\nMore than ${MAX_CHANGED_FILES} changed files under \`trust/\` cannot be checked.`,
      state: 'failure',
      description: 'Too many policy files are changed',
    };

  const deps = { ...ctx.deps, source };
  const current = await loadPolicySnapshot(ctx.deps, ctx.deps.trust.ledger?.acceptedTip() ?? snapshot.revision.commit);
  const inEffect = current.chain.effective?.version ?? 0;
  const fork = await readFiles(deps, base, paths);
  const proposed = await readFiles(deps, head, paths);
  const onBranch = await readFiles(deps, current.tip, paths);
  const isMerged = mergeCommit !== null;
  const sides = { base: isMerged ? fork : onBranch, fork, head: proposed, inEffect };
  // A version that took effect through this very merge is no violation.
  const violations = findTrustViolations(sides).filter(({ path }) => !isMerged || !isInEffect(current, path, proposed));
  const chain = isMerged || violations.length > 0 ? current.chain : await previewChain(input, current, proposed);
  const changes = violations.length > 0 ? violations : describeTrustChanges(sides, chain);
  if (changes.length === 0) return null;

  const { drift } = chain;
  const unsigned = drift?.reason === 'policy-unsigned' ? proposed.get(policyPath(drift.version)) : undefined;
  const isWaiting = [...proposed.keys()].some((path) => (parsePolicyPath(path) ?? 0) > (chain.effective?.version ?? 0));
  const state = changes.some(({ isRefused }) => isRefused) ? 'failure' : isWaiting ? 'pending' : 'success';
  const description = {
    failure: 'The policy change is refused',
    pending: 'The policy change needs more signatures',
    success: isMerged ? 'The policy change is in effect' : 'The policy change is ready to merge',
  }[state];
  const { redact } = deps;
  const formatChange = ({ path, says, help, isRefused }: TrustChange): string => {
    const isApplied = isMerged && state === 'success' && parsePolicyPath(path) !== null && proposed.has(path);
    return `${code(path)} ${text(redact(isApplied ? 'is in effect' : isRefused ? `${says}; ${help}` : says))}`;
  };
  return {
    state,
    description,
    markdown: joinBlocks([
      `### ${description}`,
      input.isClosed && state === 'success'
        ? 'Closing a pull request cancels no signature. Anyone who can merge can still put this version into effect, until another one takes its place.'
        : null,
      list(changes.map(formatChange)),
      await formatDifferences(deps, head, proposed),
      drift && unsigned ? formatSigning(drift, unsigned) : null,
    ]),
  };
}

const formatSigning = ({ version, signed }: PolicyDrift, bytes: Uint8Array): string =>
  joinBlocks([
    `Signed by ${signed.map(code).join(', ') || 'nobody yet'}. Sign in your own clone:`,
    codeBlock(`windlass trust policy sign ${version} --sha256 ${hashFileBytes(bytes).slice(0, 16)} --push`, 'sh'),
  ]);

function isInEffect({ chain }: PolicySnapshot, path: string, files: TrustFiles): boolean {
  const [version, bytes] = [parsePolicyPath(path), files.get(path)];
  if (version === null || bytes === undefined || chain.effective === null) return false;
  return version < chain.effective.version || hashFileBytes(bytes) === chain.effective.sha256;
}

async function readFiles(deps: Dependencies, commit: string, paths: readonly string[]): Promise<TrustFiles> {
  const files = new Map<string, Uint8Array>();
  for (const { path, mode, oid } of (await deps.source.list(commit)).entries)
    if (paths.includes(path) && mode.startsWith('100')) files.set(path, await readBoundedFile(deps, oid));
  return files;
}

/**
 * Works out which policy version would be in effect if the pull request were merged. Unlike `loadPolicySnapshot`, this
 * stores nothing.
 */
async function previewChain(
  { ctx, source, head, base }: SectionInput,
  { anchor, chain, scan, atMs, tip }: PolicySnapshot,
  proposed: TrustFiles,
): Promise<PolicyChain> {
  const { effective } = chain;
  if (effective === null) return chain;
  const deps = { ...ctx.deps, source };
  const onBranch = await readFiles(deps, tip, [policyPath(effective.version), policyPath(effective.version + 1)]);
  const files = [...new Map([...onBranch, ...proposed])].map(([path, bytes]) => ({ path, bytes }));
  const subjects = files.map(({ bytes }) => hashFileBytes(bytes)).filter((subject) => subject !== effective.sha256);
  const commits = await source.commitsSince(head, base, MAX_COMMITS);
  const objects = await readStatementsUpToLimit(deps, [
    ...scan.entries.filter((entry) => entry.isPolicy && entry.subjects.some((subject) => subjects.includes(subject))),
    ...commits.map((oid) => ({ oid, isPolicy: true, subjects: [] })),
  ]);
  const last = { anchor: anchor.policySha256, ...effective };
  return resolvePolicyChain({ anchor, files, last, objects: [...objects.values()], now: new Date(atMs) });
}

async function formatDifferences(deps: Dependencies, head: string, proposed: TrustFiles): Promise<string | null> {
  const lines: string[] = [];
  for (const [path, bytes] of proposed) {
    const number = parsePolicyPath(path) ?? 0;
    if (number < 2) continue;
    const previousPath = policyPath(number - 1);
    const previous = (await readFiles(deps, head, [previousPath])).get(previousPath);
    const before = previous && readPolicy({ path: previousPath, bytes: previous }).version;
    const after = readPolicy({ path, bytes }).version;
    // The previous version must have the digest that the new one names. Otherwise the pull request could hide a change
    // by also making it in the previous version.
    if (before && after?.policy.previous === before.sha256)
      lines.push(...diffPolicies(before.policy, after.policy).map((change) => `${change.sign} ${change.text}`));
  }
  return lines.length === 0 ? null : codeBlock(deps.redact(lines.join('\n')), 'diff');
}
