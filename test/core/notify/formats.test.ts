// The texts that receivers get: quoted text has no effect, and everything fits the limits of the services.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { buildDiscordMessage, buildSlackMessage } from '../../../src/core/notify/chat-message.ts';
import type { Notification } from '../../../src/core/notify/notification.ts';
import { formatDetails, formatTitle } from '../../../src/core/notify/plain-text.ts';
import { parseRetryAfter } from '../../../src/core/notify/retry-after.ts';
import { FAILURE, NOW_MS } from '../../adapters/notify/fixture.ts';

const slack = (changes: Partial<Notification>): string => buildSlackMessage({ ...FAILURE, ...changes }).text;
const discord = (changes: Partial<Notification>): string => buildDiscordMessage({ ...FAILURE, ...changes }).content;

const PIECES = [
  ...['<!channel>', '@here', '@everyone', '@all', '@anna', '<@U1>', '<@&42>', '<!subteam^S1>', '<https://a.test|b>'],
  ...['[a](https://a.test)', '```', '`', '*', '_', '&lt;', '\n', '\r\n', '\u202e', '\ud83d', ' ', 'x', '🚀', '大'],
];
const quoted = fc
  .tuple(fc.array(fc.constantFrom(...PIECES)), fc.constantFrom(1, 1, 400))
  .map(([pieces, times]) => pieces.join('').repeat(times));

describe('chat messages', () => {
  it('shows the title, the details and the link', () => {
    const changes = { title: 'web_1@attic: deploy failed', node: 'attic', url: 'https://w.example.org/#/stacks/web' };
    const start =
      '🔴 web_1@attic: deploy failed\n```\nGröße 大小 🚀\n\nHealthCheckFailed · node attic · commit 0123456789ab\n```\n';
    expect(slack(changes)).toBe(`${start}<${changes.url}|Open in Windlass>`);
    expect(discord(changes)).toBe(`${start}<${changes.url}>`);
    expect(slack({ status: 'resolved', level: 'info' })).toMatch(/^🟢 /);
    expect(slack({ status: 'resolved', level: 'error', reason: 'RequestFailed' })).toMatch(/^🔴 /);
  });

  it.each([
    ['Slack', slack, 3_900, /[<>]/],
    ['Discord', discord, 2_000, /<@[&!]?\w/],
  ])('lets no quoted text mention, link or format in %s', async (_, format, limit, control) => {
    await fc.assert(
      fc.property(quoted, quoted, (title, message) => {
        const text = format({ title, message });
        expect(text.length).toBeLessThanOrEqual(limit);
        expect(text.isWellFormed()).toBe(true);
        expect(text).not.toMatch(control);
        expect(text).not.toMatch(/@(here|everyone|all|channel)\b|(?<![a-z0-9])@\w|\u202e/i);
        expect(text).toMatch(/^🔴 (`[^`\n]*`|[^`*[<\n]*)\n```\n((?!``)[\s\S])*\n```$/u);
      }),
    );
  });
});

describe('plain text', () => {
  it('keeps a title on one line', () => {
    expect(formatTitle({ ...FAILURE, title: 'a\r\nBcc: b\u2028c\0' })).toBe('a Bcc: b\\u{2028}c\\u{0}');
  });

  it('shortens the message between characters, and keeps the last line', () => {
    const text = formatDetails({ ...FAILURE, message: '🚀'.repeat(50) }, 55, (part) => Buffer.byteLength(part));
    expect(text).toBe('🚀🚀…\n\nHealthCheckFailed · commit 0123456789ab');
  });
});

it.each([
  ['0', 0],
  [' 120 ', 120_000],
  ['0.5', 500],
  ['9'.repeat(400), 86_400_000],
  ['Sun, 01 Mar 2026 12:00:10 GMT', 10_000],
  ['Sunday, 01-Mar-26 12:00:10 GMT', 10_000],
  ['Sun Mar  1 12:00:10 2026', 10_000],
  ['Sat, 28 Feb 2026 12:00:00 GMT', 0],
  ['-5', null],
  ['soon', null],
  ['', null],
])('reads Retry-After %#', (value, ms) => {
  expect(parseRetryAfter(value, NOW_MS)).toBe(ms);
});
