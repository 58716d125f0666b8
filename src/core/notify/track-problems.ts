// Compares the findings, which say what is failing or fine right now, with the known problems, and decides which
// receiver gets which message.
//
// An open problem remembers the receivers that were told of it. They also get its end, even if their `levels` leave out
// good news, and a receiver that is added later gets the problems that are still open.
import { matchesStack } from '../state/stack-address.ts';
import type { Clear, Content, Draft, Failing, Finding, Notice, Problem } from './problem.ts';
import type { ReceiverFilter } from './receiver-settings.ts';

export interface Recipient extends ReceiverFilter {
  readonly id: string;
}

export interface TrackingInput {
  readonly problems: ReadonlyMap<string, Problem>;
  readonly findings: ReadonlyMap<string, Finding>;
  readonly notices: readonly Notice[];
  readonly recipients: readonly Recipient[];
  readonly nowMs: number;
  /** Delays start no earlier than this, because the stored state is stale while no controller runs. */
  readonly watchedSinceMs: number;
}

export interface Dispatch {
  readonly draft: Draft;
  /** The key of the problem that the message opens or closes. */
  readonly problem?: string;
  readonly to: readonly string[];
}

export interface Tracking {
  /** The problems that changed. Null marks one that has ended. */
  readonly changed: ReadonlyMap<string, Problem | null>;
  readonly dispatches: readonly Dispatch[];
}

interface Step {
  readonly problem: Problem | null;
  readonly dispatch?: Dispatch;
}

export function trackProblems(input: TrackingInput): Tracking {
  const { problems, findings, notices, recipients } = input;
  const changed = new Map<string, Problem | null>();
  const dispatches = notices.map(({ content, coveredBy, affected }): Dispatch => {
    const covered = coveredBy.flatMap((key) => problems.get(key)?.notified ?? []);
    return { draft: { ...content, status: 'notice' }, to: selectRecipients(recipients, covered, content, affected) };
  });
  for (const [key, finding] of findings) {
    const before = problems.get(key) ?? null;
    const { problem, dispatch } =
      finding.state === 'failing' ? trackFailing(before, finding, input) : trackClear(before, finding, input);
    if (problem !== before) changed.set(key, problem);
    if (dispatch) dispatches.push({ ...dispatch, problem: key });
  }
  return { changed, dispatches: dispatches.filter(({ to }) => to.length > 0) };
}

function trackFailing(before: Problem | null, finding: Failing, input: TrackingInput): Step {
  const { content, delayMs, affected, stage } = finding;
  const { topic, stack } = content;
  let problem: Problem = before ?? { topic, ...(stack === undefined ? {} : { stack }), sinceMs: input.nowMs };
  if (problem.clearSinceMs !== undefined) {
    const { clearSinceMs: _, ...persisting } = problem;
    problem = persisting;
  }
  if (problem.isSummarized) return { problem };
  if (finding.isSummarized && !problem.notified) return { problem: { ...problem, isSummarized: true } };
  if (stage !== undefined && !problem.stages?.includes(stage)) return trackStage(problem, stage, finding, input);
  if (problem.nextStage) {
    const { nextStage: _, ...unchanged } = problem;
    problem = unchanged;
  }
  if (!problem.notified && !hasLasted(problem.sinceMs, delayMs, input)) return { problem };
  // A receiver that was added since the announcement gets the problem too.
  const notified = problem.notified ?? [];
  const to = selectRecipients(input.recipients, notified, content, affected);
  if (problem.notified && to.length === 0) return { problem };
  return {
    problem: { ...problem, ...(problem.notified ? {} : { topic }), notified: [...notified, ...to] },
    dispatch: { draft: { ...content, status: 'firing' }, to },
  };
}

/** A new stage is also sent to the receivers that know of the problem. */
function trackStage(
  before: Problem,
  name: string,
  { content, delayMs, affected }: Failing,
  input: TrackingInput,
): Step {
  const { nextStage, ...problem } = before;
  const isWaiting = nextStage?.name === name;
  const sinceMs = isWaiting ? nextStage.sinceMs : input.nowMs;
  if (!hasLasted(sinceMs, delayMs, input))
    return { problem: isWaiting ? before : { ...problem, nextStage: { name, sinceMs } } };
  const to = selectRecipients(input.recipients, [], content, affected);
  const notified = [...new Set([...(problem.notified ?? []), ...to])];
  return {
    problem: { ...problem, notified, stages: [...(problem.stages ?? []), name] },
    dispatch: { draft: { ...content, status: 'firing' }, to },
  };
}

function trackClear(before: Problem | null, { content, delayMs }: Clear, input: TrackingInput): Step {
  if (before === null) return { problem: null };
  const problem = before.clearSinceMs === undefined ? { ...before, clearSinceMs: input.nowMs } : before;
  if (!hasLasted(before.clearSinceMs ?? input.nowMs, delayMs, input)) return { problem };
  const to = input.recipients.map(({ id }) => id).filter((id) => before.notified?.includes(id));
  return { problem: null, dispatch: { draft: { ...content, topic: before.topic, status: 'resolved' }, to } };
}

/** The absolute value keeps a clock that was set back from delaying a message for as long. */
const hasLasted = (sinceMs: number, delayMs: number, { nowMs, watchedSinceMs }: TrackingInput): boolean =>
  Math.abs(nowMs - Math.max(sinceMs, watchedSinceMs)) >= delayMs;

function selectRecipients(
  recipients: readonly Recipient[],
  excluded: readonly string[],
  { level, stack }: Content,
  affected: readonly string[] = stack === undefined ? [] : [stack],
): readonly string[] {
  return recipients
    .filter(({ id, levels }) => !excluded.includes(id) && (levels?.includes(level) ?? true))
    .filter(({ stacks }) => !stacks || affected.length === 0 || affected.some((id) => matchesStack(stacks, id)))
    .map(({ id }) => id);
}
