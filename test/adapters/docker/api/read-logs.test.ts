// Redaction of container log lines at the size limit.
import { expect, it } from 'vitest';
import { MAX_LOG_LINE_BYTES, TtyReader } from '../../../../src/adapters/docker/api/log-stream.ts';
import { redactLogLine } from '../../../../src/adapters/docker/api/read-logs.ts';

it('shows no part of a secret that the size limit cuts through', () => {
  const output = Buffer.from(`${'x'.repeat(MAX_LOG_LINE_BYTES - 6)}hunter2\nshort hunter2\n`);
  const [long, short] = new TtyReader()
    .push(output)
    .map(({ text }) => redactLogLine(text, (line) => line.replaceAll('hunter2', '[redacted]')));
  expect(long).toMatch(/^x+ … \[line truncated\]$/);
  expect(short).toBe('short [redacted]');
});
