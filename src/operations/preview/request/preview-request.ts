// Finds out whether a request could run once its pull request is merged. The request's own planning would open secrets
// with values that nobody has approved, so this check has only the access of a preview and of a request's summary.
import { Fault } from '../../../core/fault.ts';
import {
  type Clone,
  getRequestTarget,
  listRequestTargets,
  type Move,
  parseInstant,
  type Request,
} from '../../../core/spec/kinds/request.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { SectionInput } from '../../pull-requests/section.ts';
import { planPurge } from '../../requests/purge.ts';
import { findRequestOutage } from '../../requests/request-nodes.ts';
import { findTransferObstacle } from '../../restore/clone/clone-obstacles.ts';
import { reviewParts } from '../../restore/partial/review-parts.ts';
import type { Finding } from './finding.ts';
import { type MergedFleet, openMergedFleet } from './merged-fleet.ts';
import { checkRequestedPorts } from './requested-ports.ts';
import { loadRequestedStacks, type RequestedStack } from './requested-stacks.ts';

const TIMEOUT_MS = 60_000;
const MAX_FINDINGS = 20;
/** The loader's errors that hold whatever the secrets and host files contain. */
const CERTAIN_ERRORS = /^(?:VAR|PLUG)_/;

export interface RequestPreview {
  /** Why the request cannot run. */
  readonly obstacles: readonly string[];
  readonly warnings: readonly string[];
}

/** `changing` lists the stacks that other open requests would change. */
export async function previewRequest(
  input: SectionInput,
  request: Request,
  changing: readonly string[],
): Promise<RequestPreview> {
  const { deps } = input.ctx;
  if (!deps.archives || !deps.payloads || request.kind === 'Upgrade') return { obstacles: [], warnings: [] };
  const signal = AbortSignal.any([input.signal, AbortSignal.timeout(TIMEOUT_MS)]);
  const findings = await listFindings({ ...input, signal }, request).catch((error: unknown): Finding[] => {
    if (input.signal.aborted || !(signal.aborted || error instanceof Fault)) throw error;
    return [error instanceof Fault ? toFinding(error) : { kind: 'doubt', why: 'its check took too long' }];
  });
  const isForLater = (parseInstant(request.notBefore ?? '') ?? 0) > deps.clock.nowMs();
  const isObstacle = ({ kind, stacks = [] }: Finding): boolean => {
    if (request.allowBlocked || kind === 'doubt') return false;
    return kind === 'mistake' || !(isForLater || stacks.some((stack) => changing.includes(stack)));
  };
  const list = (selected: readonly Finding[]): string[] =>
    [...new Set(selected.map(({ why }) => why))].slice(0, MAX_FINDINGS);
  return {
    obstacles: list(findings.filter(isObstacle)),
    warnings: list(findings.filter((finding) => !isObstacle(finding))).map(
      (why) => `the request may have to wait: ${why}`,
    ),
  };
}

function toFinding({ code, message, data }: Fault): Finding {
  if (code === 'NOT_FOUND' && typeof data['provider'] === 'string')
    return { kind: 'conflict', why: message, stacks: [data['provider']] };
  if (code === 'NOT_FOUND' || code === 'USAGE') return { kind: 'mistake', why: message };
  // Other messages may name the engine's address or a path on the host.
  return {
    kind: 'doubt',
    why: `it could not be checked, because ${code === 'NOT_PREVIEWED' ? message : `of ${code}`}`,
  };
}

async function listFindings(
  input: SectionInput,
  request: Exclude<Request, { kind: 'Upgrade' }>,
): Promise<readonly Finding[]> {
  const { ctx, signal } = input;
  const unknown = listRequestTargets(request)
    .map(getNodeName)
    .find((node) => !ctx.nodeNames.includes(node));
  if (unknown !== undefined) return [{ kind: 'conflict', why: `node ${unknown} is not in windlass.yaml` }];
  const outage = await findRequestOutage(ctx, request);
  if (outage) throw outage;
  const merged = await openMergedFleet(input);
  if (request.kind === 'Purge') {
    // A purge is usually signed before its stack is gone.
    const planned = merged.changed.includes(request.stack) ? null : await planPurge(ctx, request, signal);
    return planned?.kind === 'wait' ? [{ kind: 'doubt', why: planned.why }] : [];
  }
  if (request.kind === 'Restore' && request.only) return checkParts(merged, request, request.only);
  const transfer = request.kind === 'Clone' || request.kind === 'Move' ? await checkTransfer(merged, request) : [];
  const stacks = await loadRequestedStacks(merged, request);
  const declared = stacks.flatMap((stack) => checkDeclaration(merged, stack));
  const isInvalid = declared.some(({ kind }) => kind === 'mistake');
  return [...transfer, ...declared, ...(isInvalid ? [] : await checkRequestedPorts(merged, request, stacks))];
}

async function checkParts(
  { real, changed, signal }: MergedFleet,
  request: Extract<Request, { kind: 'Restore' }>,
  only: readonly string[],
): Promise<readonly Finding[]> {
  try {
    await reviewParts(real, request, only, signal);
    return [];
  } catch (error) {
    if (!(error instanceof Fault) || toFinding(error).kind === 'doubt') throw error;
    return [
      { why: error.message, kind: changed.includes(request.stack) ? 'doubt' : 'conflict', stacks: [request.stack] },
    ];
  }
}

/** These obstacles are found in the deployed stacks, so a change to any stack may end them. */
async function checkTransfer({ real, changed }: MergedFleet, request: Clone | Move): Promise<readonly Finding[]> {
  const { stack, archive = null } = request;
  const target = getRequestTarget(request);
  const operation = request.kind === 'Move' ? 'move' : 'clone';
  const why = await findTransferObstacle(real, { operation, stack, target, archive, overrides: {} }, request);
  return why === null ? [] : [{ why, kind: changed.length > 0 ? 'doubt' : 'conflict', stacks: [stack, target] }];
}

function checkDeclaration(
  merged: MergedFleet,
  { snapshot, name, target, manifest, overrides }: RequestedStack,
): readonly Finding[] {
  const findings: Finding[] = [];
  for (const { code, severity, summary, help } of snapshot.fleet.broken.get(name) ?? [])
    if (severity === 'error' && CERTAIN_ERRORS.test(code) && !merged.placeholders.occursIn(summary)) {
      const hint = code === 'PLUG_MISSING' ? 'the app requires it, so name a provider with --integrate' : help;
      findings.push({ kind: 'mistake', why: `in ${target}, ${summary}${hint ? `; ${hint}` : ''}` });
    }
  // The providers of an archived stack were looked up when it was loaded.
  for (const [plug, written] of Object.entries(manifest ? {} : (overrides.integrate ?? {}))) {
    const stacks = [written, formatStackId(getProjectName(written), getNodeName(target))];
    if (!stacks.some((stack) => merged.snapshot.fleet.stacks.has(stack) || merged.real.deps.store.applied(stack)))
      findings.push({
        kind: 'conflict',
        why: `plug ${plug} needs stack ${written}, which is neither declared nor deployed`,
        stacks,
      });
  }
  return findings;
}
