// Tests that untrusted text cannot move the cursor, change colours or reverse the text direction.
import { describe, expect, it } from 'vitest';
import { quoteFileText } from '../../../src/cli/views/approval.ts';
import { formatDiagnostic } from '../../../src/cli/views/diagnostic.ts';
import { formatRequest, formatRequestTable } from '../../../src/cli/views/request.ts';
import { escapeInvisible, oneLine, toSafeLine } from '../../../src/core/escape-text.ts';

const io = { paint: (_: string, text: string) => text };
const HIDDEN = /[^\P{C}\n]|[\u2028\u2029\u200b-\u200f\u202a-\u202e\u2060-\u2069]/u;
const UNSAFE = 'a\u001b[31mred\u001b[0m\u202elmay\u2066\u200b\u009b1m\u2028b\r';

describe('untrusted text', () => {
  it("is escaped in a diagnostic's position, summary, detail and help", () => {
    const output = formatDiagnostic(
      io as never,
      {
        severity: 'error',
        code: 'REQUEST_INVALID',
        summary: `${UNSAFE} is no path`,
        detail: `first ${UNSAFE}\n\tsecond ${UNSAFE}`,
        help: UNSAFE,
        stack: UNSAFE,
        place: { file: `requests/${UNSAFE}\n.yaml`, line: 0, column: 0 },
      } as never,
    );
    expect(output).not.toMatch(HIDDEN);
    expect(output).toContain('at       requests/a\\u{1b}[31mred\\u{1b}[0m\\u{202e}lmay');
    expect(output.split('\n')).toHaveLength(6);
    expect(output).toMatch(/^ {11} {2}second a\\u\{1b\}/m);
  });

  it('is escaped in the request list and detail view', () => {
    const request = { kind: 'Purge', stack: 'shop', reason: `tidy ${UNSAFE} up`, expires: '2026-12-01T00:00:00Z' };
    const evaluation = {
      ...{ state: 'refused', reason: 'request-invalid', detail: UNSAFE, request, subject: 's', requester: null },
      ...{ approvals: [], ignored: [], missing: 0, mayStillSign: [] },
    };
    const view = { id: `requests/${UNSAFE}.yaml`, snapshot: null, evaluation, claimed: null, items: [], said: [] };
    const lines = [formatRequestTable([view as never], 500), formatRequest(io, view as never)];
    for (const output of lines) expect(output).not.toMatch(HIDDEN);
    expect(lines[1]).toContain('reason     tidy a\\u{1b}[31mred');
  });

  it('with a long name shifts only its own row in the request list', () => {
    const view = (id: string) => ({
      ...{ id, snapshot: { id, state: 'succeeded', reason: 'done', detail: '' }, evaluation: null, claimed: null },
      ...{ items: [], said: [] },
    });
    const names = ['one', `requests/${'x'.repeat(190)}.yaml`, 'three'];
    const lines = formatRequestTable(names.map(view) as never, 300).split('\n');
    expect(lines.map((line) => line.indexOf('succeeded'))).toEqual([-1, 48, 212, 48]);
    expect(lines[2]).toContain(names[1]);
  });

  it('is escaped by every formatter, while emoji and visible characters are preserved', () => {
    const plain = 'Größe 大 ⚡️ 👩‍💻 «ok» — é';
    expect([oneLine(plain), escapeInvisible(plain), oneLine('a\tb\r\nc')]).toEqual([plain, plain, 'a b c']);
    for (const shown of [oneLine(UNSAFE), escapeInvisible(UNSAFE), toSafeLine(UNSAFE), quoteFileText(UNSAFE)])
      expect(shown).not.toMatch(HIDDEN);
    expect(escapeInvisible('x\ufe0f\u200dy')).toBe('x\\u{fe0f}\\u{200d}y');
  });
});
