// Keeps an error that quotes the request from telling the client whether it has guessed a secret.
import { unescape as decodePercent } from 'node:querystring';

type Redact = (text: string) => string;

/** Returns a `redact` that leaves the URL's own values as they are. The client knows them already. */
export function spareEchoes(redact: Redact, url: string): Redact {
  const { pathname, searchParams } = new URL(url);
  const values = [...pathname.split('/').map((segment) => decodePercent(segment)), ...[...searchParams].flat()];
  // Only a value that contains a whole secret is spared. Any other could cut a secret into unrecognisable parts.
  const echoes = [...new Set(values.flatMap((value) => [value, ...value.split('@')]))]
    .filter((value) => redact(value) !== value)
    .sort((a, b) => b.length - a.length);
  const redactAround = (text: string): string => {
    const echo = echoes.find((value) => text.includes(value));
    return echo === undefined ? redact(text) : text.split(echo).map(redactAround).join(echo);
  };
  return redactAround;
}
