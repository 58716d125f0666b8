import { describe, expect, it } from 'vitest';
import { REDACTED, Redactor } from '../../src/adapters/process/redact.ts';
import { ActionLog } from '../../src/hooks/log.ts';
import { stdoutLine } from '../sim/hook-world.ts';

function createLog(lines: Iterable<string>): ActionLog {
  const redactor = new Redactor();
  redactor.add('correct-horse');
  const log = new ActionLog((text) => redactor.redact(text));
  for (const line of lines) log.appendOutput(stdoutLine(line));
  return log;
}

describe('a secret that a job prints over two lines', () => {
  it('is redacted in both lines and in the tail', () => {
    const log = createLog(['it is corr', 'ect-horse', 'done']);
    expect(log.text()).toBe(`it is ${REDACTED}\n\ndone`);
    expect(log.tail()).toEqual([`it is ${REDACTED}`, '', 'done']);
  });

  it('is redacted when it spans a truncation point', () => {
    for (let place = 990; place < 1_010; place++)
      for (const length of [2_500, 3_004, 5_001]) {
        const lines = Array.from({ length }, (_, index) => `line ${index}`);
        for (const from of [place, length - place]) lines.splice(from, 2, 'corr', 'ect-horse');
        expect(createLog(lines).text(), `at ${place} of ${length}`).not.toMatch(/corr|horse/);
      }
  });

  it('is redacted when it is registered after being printed', () => {
    const redactor = new Redactor();
    const log = new ActionLog((text) => redactor.redact(text));
    log.appendOutput(stdoutLine('the password is correct-horse'));
    redactor.add('correct-horse');
    expect(log.text()).toBe(`the password is ${REDACTED}`);
  });
});

it('splits a multi-line note into lines', () => {
  const log = createLog([]);
  log.note('one\ntwo');
  expect(log.tail()).toEqual(['one', 'two']);
});
