// Compares the answers of a service before and after an update.
import { type Answer, type ComparedAnswer, hasLostAssets } from './evidence.ts';
import { isInstallWord } from './pages.ts';

/** The size of a smaller page says too little about its content. */
const MIN_PAGE_BYTES = 500;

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

/** An application that migrates answers 503, and the proxy in front of one that has yet to listen 502 or 504. */
export const isStarting = ({ status, isStartNotice }: Answer): boolean =>
  isStartNotice ?? (status >= 502 && status <= 504);

/** How a proxy answers if it cannot reach its upstream. */
export const isGatewayError = ({ status }: Answer): boolean => status === 502 || status === 504;

export const isRefusal = ({ status, isSignIn, isLoop, isDeadEnd }: Answer): boolean =>
  isLoop === true || ([400, 403, 421].includes(status) && !isSignIn && !isDeadEnd);

export const lacksCertificate = ({ status, isDeadEnd }: Answer): boolean => status === 400 && isDeadEnd === true;

const isBroken = (answer: Answer): boolean =>
  isServerError(answer) || Boolean(answer.isInstaller || answer.isErrorPage);

/** A working application and a broken one can both give such an answer. */
export const provesNothing = ({ status, isSignIn, isLoop, isDeadEnd }: Answer): boolean =>
  Boolean(isLoop || isDeadEnd) || (status >= 400 && status < 500 && status !== 401 && !isSignIn);

export const isWorking = (answer: Answer): boolean =>
  !isBroken(answer) && !isStarting(answer) && !provesNothing(answer);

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
    const add = (old: Answer | null, now: Answer | null): void => {
      const marked = old && now ? markNewFault(old, now) : now;
      answers.push({ service, path, before: old, after: marked, verdict: judge(path, old, marked) });
    };
    const added = later
      .filter(({ port }) => !earlier.some((old) => old.port === port))
      .toSorted((a, b) => Number(isWorking(b)) - Number(isWorking(a)));
    for (const old of earlier) {
      const same = later.find(({ port }) => port === old.port);
      // A port that has closed is judged once, by its answer for `/`.
      const isOpen = after.some((one) => one.service === service && one.answer.port === old.port);
      if (old.guessedPath && !isOpen && added.length === 0) continue;
      if (
        !same &&
        after.some((one) => one.service === service && one.answer.port === old.port && lacksCertificate(one.answer))
      )
        continue;
      if (same || neededPorts.includes(old.port)) {
        add(old, same ?? null);
        continue;
      }
      const now = added.shift();
      if (!now && !isServerError(old)) lostPorts.push(old.port);
      // An update may close a port on purpose, as long as the service answers on another.
      const other = later.find(isWorking) ?? later.find(provesNothing);
      if (now || !other) add(old, now ?? null);
      else
        answers.push({ service, path, before: old, after: other, verdict: isWorking(other) ? 'changed' : 'unproven' });
    }
    for (const now of added) add(null, now);
  }
  return { answers, lostPorts };
}

/** Marks a page as an error page or an installer if only its difference from the old version's page shows that. */
function markNewFault({ page: old, ...before }: Answer, after: Answer): Answer {
  const { page } = after;
  if (!old || !page || isBroken(after) || isStarting(after)) return after;
  const hasShrunk = old.bytes >= MIN_PAGE_BYTES && page.bytes < old.bytes / 2;
  if (hasShrunk && page.bytes === 0 && !after.guessedPath) return { ...after, isErrorPage: true };
  // A site that was only given another name keeps its path, and nearly its size.
  const isSamePage =
    before.path === after.path && old.bytes >= MIN_PAGE_BYTES && Math.abs(page.bytes - old.bytes) < old.bytes / 20;
  const inTitle = old.titleWords && !isSamePage ? (page.titleWords ?? []) : [];
  const inNotice = hasShrunk ? page.noticeWords.filter((word) => !old.noticeWords.includes(word)) : [];
  const words = [...inTitle, ...inNotice].filter((word) => !old.titleWords?.includes(word));
  if (words.length === 0) return after;
  return words.every(isInstallWord) ? { ...after, isInstaller: true } : { ...after, isErrorPage: true };
}

function judge(path: string, before: Answer | null, after: Answer | null): ComparedAnswer['verdict'] {
  if (!before || isServerError(before)) return after && isWorking(after) ? 'new' : 'unproven';
  if (!after || isServerError(after)) return before.isErrorPage ? 'unproven' : 'failed';
  if (isBroken(after)) return isBroken(before) ? 'unproven' : 'failed';
  if (after.isStartNotice) {
    // The answers that earlier releases have stored lack the mark, so the same size counts as the same notice.
    const isNoWorse = isBroken(before) || before.isStartNotice || before.page?.bytes === after.page?.bytes;
    return isNoWorse ? 'unproven' : 'failed';
  }
  if (!isWorking(before)) return isWorking(after) ? 'new' : 'unproven';
  if (isRefusal(after) || hasLostAssets(before, after)) return 'failed';
  // A stack names a path because that page must exist. Any other page may have moved.
  const isGone = before.status < 400 && [404, 410].includes(after.status) && before.port === after.port;
  if (isGone && path !== '/' && !before.guessedPath) return 'failed';
  if (!isWorking(after)) return 'unproven';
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
