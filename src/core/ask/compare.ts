// Compares the answers of a service before and after an update.
import type { Answer, ComparedAnswer } from './evidence.ts';

/** The answer of one port of a service to the request for `path`. */
export interface ServiceAnswer {
  readonly service: string;
  readonly path: string;
  readonly answer: Answer;
}

export interface Comparison {
  readonly answers: readonly ComparedAnswer[];
  /** The ports that answered before, and have neither an answer nor a successor now. They may still be starting. */
  readonly lostPorts: readonly number[];
}

export const isServerError = ({ status }: Answer): boolean => status >= 500;

export const isWorking = (answer: Answer): boolean => !isServerError(answer) && !answer.isInstaller;

/**
 * Compares port by port, so that a metrics port cannot hide the error of the application beside it. No other port can
 * answer in place of one of the `neededPorts`, which users still reach.
 */
export function compareAnswers(
  before: readonly ServiceAnswer[],
  after: readonly ServiceAnswer[],
  neededPorts: readonly number[] = [],
): Comparison {
  const answers: ComparedAnswer[] = [];
  const lostPorts: number[] = [];
  const requests = Map.groupBy([...before, ...after], ({ service, path }) => `${service} ${path}`);
  for (const group of requests.values()) {
    const { service, path } = group[0]!;
    const select = (side: readonly ServiceAnswer[]): Answer[] =>
      side.filter((one) => one.service === service && one.path === path).map(({ answer }) => answer);
    const [earlier, later] = [select(before), select(after)];
    const add = (old: Answer | null, now: Answer | null): void =>
      void answers.push({ service, path, before: old, after: now, verdict: judge(path, old, now) });
    const added = later
      .filter(({ port }) => !earlier.some((old) => old.port === port))
      .toSorted((a, b) => Number(isWorking(b)) - Number(isWorking(a)));
    for (const old of earlier) {
      const same = later.find(({ port }) => port === old.port);
      if (same || neededPorts.includes(old.port)) {
        add(old, same ?? null);
        continue;
      }
      const now = added.shift();
      if (!now && !isServerError(old)) lostPorts.push(old.port);
      // An update may close a port on purpose, as long as the service answers on another.
      add(old, now ?? later.find(isWorking) ?? null);
    }
    for (const now of added) add(null, now);
  }
  return { answers, lostPorts };
}

function judge(path: string, before: Answer | null, after: Answer | null): ComparedAnswer['verdict'] {
  if (!before || isServerError(before)) return after && isWorking(after) ? 'new' : 'unproven';
  if (!after || isServerError(after)) return 'failed';
  if (after.isInstaller) return before.isInstaller ? 'unproven' : 'failed';
  // A page that checks for a cookie leads in a circle too, although it works in a browser.
  if (after.isLoop && !before.isLoop) return 'unproven';
  // A stack names a path because that page must exist. Many services have no page at `/`.
  const isGone = before.status < 400 && [404, 410].includes(after.status) && before.port === after.port;
  if (isGone && path !== '/') return 'failed';
  return before.port === after.port && before.status === after.status && before.path === after.path
    ? 'same'
    : 'changed';
}

/** Lists one side of a comparison, with each answer once. */
export const listSide = (answers: readonly ComparedAnswer[], side: 'before' | 'after'): readonly ServiceAnswer[] => [
  ...new Map(
    answers.flatMap(({ service, path, [side]: answer }) =>
      answer ? [[`${service} ${answer.port} ${path}`, { service, path, answer }] as const] : [],
    ),
  ).values(),
];
