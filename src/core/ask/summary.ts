// Says what a passed rehearsal or drill rests on. It names what was observed, and leaves "works" to the reader.
import { plural } from '../plural.ts';
import { formatNameList } from '../spec/suggest.ts';
import { type ComparedAnswer, describeAnswer, type Evidence, isGoodAnswer } from './evidence.ts';

/** Any further answers without news are only counted. */
const MAX_PLAIN_ANSWERS = 3;
const MAX_HEALTHCHECKS = 8;

const isPlain = ({ verdict }: ComparedAnswer): boolean => verdict === 'same' || verdict === 'new';

/** Names the kinds of check that passed, for places that have room for only a few words. */
export function nameChecks({ hasTests, healthchecks, answers }: Evidence): string {
  const kinds: string[] = [];
  if (hasTests) kinds.push('tests');
  if (answers.some(isGoodAnswer)) kinds.push('answers');
  if (healthchecks.length > 0) kinds.push('healthchecks');
  return kinds.length > 0 ? `checked by ${formatNameList(kinds)}` : 'only kept running';
}

/** Such as "web:80 answered 200, as before; db passed its healthcheck". */
export function summarizeEvidence({ hasTests, healthchecks, answers }: Evidence): string {
  const counted = answers.filter(isPlain).slice(MAX_PLAIN_ANSWERS);
  const named = answers.filter((answer) => isGoodAnswer(answer) && !counted.includes(answer));
  const clauses = named.map(describeAnswer);
  if (counted.length > 0) clauses.push(`${plural(counted.length, 'more request')} got a good answer`);
  if (hasTests) clauses.unshift('the `test` hooks passed');
  if (healthchecks.length > 0) {
    const checks = healthchecks.length === 1 ? 'its healthcheck' : 'their healthchecks';
    clauses.push(`${formatNameList(healthchecks, MAX_HEALTHCHECKS)} passed ${checks}`);
  }
  if (clauses.length === 0) clauses.push('the containers only kept running');
  // That a service still has no page at `/` is no news once another of its paths has answered.
  const isReplaced = ({ service, before, after }: ComparedAnswer): boolean =>
    (!before || before.status === after?.status) &&
    answers.some((one) => one.service === service && one.after?.guessedPath && isGoodAnswer(one));
  for (const answer of answers.filter((one) => one.verdict === 'unproven' && !isReplaced(one)))
    clauses.push(`${describeAnswer(answer)}, which proves nothing`);
  return clauses.join('; ');
}
