// Asks one port for a service's pages. On a copy, it searches for a host name and a path that get a working answer.
import { OTHER_PROTOCOLS } from '../../core/ask/blind-spots.ts';
import { isWorking, lacksCertificate, provesNothing, type ServiceAnswer } from '../../core/ask/compare.ts';
import type { Answer } from '../../core/ask/evidence.ts';
import {
  isDropped,
  LOCALHOST,
  listGuessedPaths,
  listHosts,
  mayImprove,
  mayReplace,
  measureReach,
  REACH,
} from '../../core/ask/requests.ts';
import { type Browser, type Target, Visit } from './visit.ts';

/** Silence on these ports is more likely an application that listens before it has loaded, than another protocol. */
export const WEB_PORTS = [80, 443, 3000, 5000, 8000, 8080, 8443];

/**
 * - `repeat` sends only the requests of earlier answers. A live stack gets nothing else.
 * - `search` looks for a working request on a copy.
 * - `compare` repeats the old version's requests on a copy, and searches only for what an update may have moved.
 */
export type AskMode = 'repeat' | 'search' | 'compare';

/** `known` are the service's earlier answers on any port. */
export async function askPort(
  browser: Browser,
  port: number,
  known: readonly Answer[],
  mode: AskMode,
): Promise<readonly ServiceAnswer[]> {
  const { service } = browser;
  const own = known.filter((answer) => answer.port === port);
  const earlier = own.find(isWorking) ?? own[0];
  const [firstPath = '/', ...otherPaths] = service.paths;
  const keepsHost = mode === 'repeat' || (mode === 'compare' && measureReach(earlier ?? null) > REACH.refused);
  const chosen = keepsHost && !service.isHostSet ? (earlier?.host ?? service.host ?? LOCALHOST) : null;
  const start: Target = {
    port,
    host: chosen ?? listHosts(service)[0]!,
    path: firstPath,
    isTls: earlier?.isTls ?? false,
    // A stack that sets a wait says that the service is slow.
    isHttp: earlier !== undefined || service.waitMs !== null || WEB_PORTS.includes(port),
    triesBothProtocols: mode !== 'repeat',
    loadsAssets: mode === 'repeat' ? own.some(({ assets }) => assets) : !service.isBackend,
  };
  const first = mode === 'repeat' ? await load(browser, start) : await findHost(browser, start, chosen);
  if (!first && !earlier) return [];
  if (first && lacksCertificate(first)) return [{ service: service.name, path: firstPath, answer: first }];

  const isTls = (first ?? earlier)?.isTls ?? false;
  const target = { ...start, host: first?.host ?? start.host, isTls, isHttp: true, triesBothProtocols: false };
  const answers = new Map([[firstPath, first]]);
  for (const path of otherPaths) answers.set(path, await load(browser, { ...target, path }));
  if (!service.arePathsSet) {
    for (const path of new Set(own.flatMap(({ guessedPath }) => guessedPath ?? [])))
      answers.set(path, await loadGuess(browser, target, path));
    const isBlind = [...answers.values()].every((answer) => answer && provesNothing(answer));
    const guess = mode !== 'repeat' && isBlind ? await findPath(browser, target) : null;
    if (guess?.guessedPath) answers.set(guess.guessedPath, guess);
  }
  return [...answers].flatMap(([path, answer]) => (answer ? { service: service.name, path, answer } : []));
}

async function load(browser: Browser, target: Target): Promise<Answer | null> {
  const answer = await new Visit(browser, target).load();
  return typeof answer === 'string' ? null : answer;
}

async function loadGuess(browser: Browser, target: Target, path: string): Promise<Answer | null> {
  const answer = await load(browser, { ...target, path });
  return answer && { ...answer, guessedPath: path };
}

/** Returns the answer that got furthest. `chosen` is the name under which the old version has answered. */
async function findHost(browser: Browser, start: Target, chosen: string | null): Promise<Answer | null> {
  const { service } = browser;
  const isLikelyHttp =
    (start.isHttp || service.routedPorts.includes(start.port)) && !OTHER_PROTOCOLS.includes(start.port);
  let best: Answer | null = null;
  for (const host of new Set([start.host, ...listHosts(service)])) {
    const isWanted = chosen === null ? mayImprove(service, best, host) : mayReplace(service, chosen, best, host);
    if (host !== start.host && !isWanted) continue;
    const answer = await new Visit(browser, { ...start, host }).load();
    if (answer === 'silent') break;
    // A web server may close the connection for an unknown name, but so does every other protocol.
    if (answer === 'other' && !best && !isLikelyHttp) break;
    if (answer !== 'other' && measureReach(answer) > measureReach(best)) best = answer;
  }
  // A copy cannot get a certificate for a new domain, so only a plain request is answered, with a refusal.
  const hasLostTls = start.isTls && !best?.isTls && chosen !== null && isDropped(service, chosen);
  return best?.status === 400 && hasLostTls ? { ...best, isDeadEnd: true } : best;
}

/** If no path gives a page, a sign-in or an error is returned, because the error may end when the service has started. */
async function findPath(browser: Browser, target: Target): Promise<Answer | null> {
  let best: Answer | null = null;
  for (const path of listGuessedPaths(browser.service)) {
    const answer = await loadGuess(browser, target, path);
    if (!answer) break;
    if (isWorking(answer) && answer.status < 300) return answer;
    if (!provesNothing(answer) && measureReach(answer) > measureReach(best)) best = answer;
  }
  return best;
}
