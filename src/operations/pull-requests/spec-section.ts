// The section for changes to stacks: the plan while the pull request is open, and the deploy's result after the merge.
import { asFault } from '../../core/fault.ts';
import { code, joinBlocks, table, text } from '../../core/markdown/markdown.ts';
import {
  formatDiagnosticsMarkdown,
  formatPlanMarkdown,
  hasPlanErrors,
  mapTexts,
  summarizePlan,
} from '../../core/markdown/plan.ts';
import { plural } from '../../core/plural.ts';
import type { Dependencies } from '../dependencies.ts';
import {
  type DeployResult,
  findDeployResults,
  type MergedChange,
  readMergedChange,
} from '../preview/deploy-results.ts';
import { previewMerge } from '../preview/preview-merge.ts';
import { getStacksDir } from '../stack-paths.ts';
import { remember, type Section, type SectionInput, type SectionProvider } from './section.ts';

const PREVIEW_TIMEOUT_MS = 60_000;
/** A cached preview expires after this time, because drift changes a plan without changing any stored state. */
const PREVIEW_MAX_AGE_MS = 10 * 60_000;
const RETRY_AFTER_MS = 60_000;
const MAX_DETAIL_LENGTH = 300;

interface CachedPreview {
  readonly inputs: string;
  readonly expiresAtMs: number;
  readonly section: Section | null;
}

export function createSpecSection(timeoutMs = PREVIEW_TIMEOUT_MS): SectionProvider {
  const previews = new Map<string, CachedPreview>();
  const merges = new Map<string, MergedChange>();
  return async (input) => {
    if (input.changedPaths.every((path) => /^(?:requests|trust)\//.test(path))) return null;
    const { ctx, head, base, snapshot, mergeCommit } = input;
    const key = `${base} ${head} ${mergeCommit}`;
    if (mergeCommit !== null)
      return describeDeploy(
        input,
        merges.get(key) ?? remember(merges, key, await readMergedChange(input, mergeCommit)),
      );
    const inputs = `${snapshot.revision.commit} ${summarizeLiveState(ctx.deps)}`;
    const cached = previews.get(key);
    if (cached?.inputs === inputs && ctx.deps.clock.nowMs() < cached.expiresAtMs) return cached.section;
    const section = await describePlan(input, timeoutMs);
    const expiresAtMs = ctx.deps.clock.nowMs() + (section?.state === 'pending' ? RETRY_AFTER_MS : PREVIEW_MAX_AGE_MS);
    return remember(previews, key, { inputs, expiresAtMs, section }).section;
  };
}

const summarizeLiveState = ({ store, state }: Dependencies): string =>
  JSON.stringify([
    store.allApplied().map(({ stack, desired }) => [stack, desired.digest, store.attempt(stack)?.digest]),
    [...store.allHolds()],
    [...state.stack.rollbacks.entries()],
    [...state.stack.resumedRollbacks.entries()],
    state.source.envOutlines.list().map(({ fingerprint }) => fingerprint),
    state.stack.resolvedFromGit.list().map(({ inputDigest }) => inputDigest),
  ]);

/** Redacts a report, and turns the paths in project folders and the overlay into repository paths. */
function toPublic<Report>({ settings, hostFiles, redact }: Dependencies, report: Report): Report {
  const overlay = hostFiles.overlay === null ? '' : `|${RegExp.escape(hostFiles.overlay)}(?=/)`;
  const root = new RegExp(`${RegExp.escape(getStacksDir(settings.stateDir))}/[^/\\s]+/tree\\b${overlay}`, 'g');
  return mapTexts(report, (value) => redact(value).replace(root, '.'));
}

async function describePlan(input: SectionInput, timeoutMs: number): Promise<Section | null> {
  const timeout = AbortSignal.timeout(timeoutMs);
  try {
    const report = await previewMerge({ ...input, signal: AbortSignal.any([input.signal, timeout]) });
    if (report === null) return null;
    const isChecked = report.stacks.every(({ outcome }) => outcome !== 'not-previewed');
    return {
      markdown: formatPlanMarkdown(toPublic(input.ctx.deps, report)),
      state: hasPlanErrors(report) ? 'failure' : isChecked ? 'success' : 'pending',
      description: `Plan: ${summarizePlan(report)}`,
    };
  } catch (error) {
    const fault = asFault(error, 'COMPOSE_FAILED');
    if (input.signal.aborted || (fault !== error && !timeout.aborted)) throw error;
    const isFinal = fault.code === 'NOT_PREVIEWED';
    // Other messages may name the engine's address or a path on the host.
    const reason = isFinal ? fault.message : timeout.aborted ? 'the preview took too long' : `of ${fault.code}`;
    return {
      markdown: `### Plan: not previewed\n\n${text(`The changes are unknown, because ${reason}.`)}`,
      state: 'pending',
      description: 'Plan: not previewed',
    };
  }
}

async function describeDeploy(input: SectionInput, change: MergedChange): Promise<Section | null> {
  if (change.stacks.length + change.errors.length === 0) return null;
  const { results, errors } = toPublic(input.ctx.deps, {
    results: await findDeployResults(input, change),
    errors: change.errors,
  });
  const count = (outcome: DeployResult['outcome']): number => results.filter((item) => item.outcome === outcome).length;
  const counts = (['failed', 'rolled back', 'waiting', 'succeeded', 'superseded'] as const).flatMap((outcome) =>
    count(outcome) > 0 ? [`${plural(count(outcome), 'stack')} ${outcome}`] : [],
  );
  const description = `Deploy: ${[...(errors.length > 0 ? [plural(errors.length, 'fleet error')] : []), ...counts].join(', ')}`;
  // Further lines of a message may be the output of a container.
  const rows = results.map(({ stack, outcome, detail }) => [
    code(stack),
    outcome,
    text(detail.split('\n', 1).join('').slice(0, MAX_DETAIL_LENGTH)),
  ]);
  const hasFailed = errors.length + count('failed') + count('rolled back') > 0;
  return {
    markdown: joinBlocks([
      `### ${description}`,
      formatDiagnosticsMarkdown(errors),
      rows.length > 0 ? table(['Stack', 'Result', 'Detail'], rows) : null,
    ]),
    state: hasFailed ? 'failure' : count('waiting') > 0 ? 'pending' : 'success',
    description,
    ...(results.some(({ isSuperseded }) => isSuperseded) && { isSuperseded: true }),
    // A failed deploy is retried or rolled back.
    isProvisional: count('failed') + count('waiting') > 0,
  };
}
