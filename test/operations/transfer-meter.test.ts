// Tests the figures and the pace of transfer progress.
import { expect, it } from 'vitest';
import { withTransferLine } from '../../src/cli/transfer-line.ts';
import { measureTransfer, type TransferProgress } from '../../src/core/transfer.ts';
import { withTransferMeter } from '../../src/operations/transfer-meter.ts';
import { QUIET_CALL } from '../app/quiet-call.ts';

const MIB = 1024 * 1024;

/** Transfers 1 MiB per second. */
function transfer(seconds: number, listeners: Parameters<typeof withTransferMeter>[1]): Promise<void> {
  let nowMs = 0;
  return withTransferMeter({ nowMs: () => nowMs }, listeners, async (report) => {
    for (; nowMs <= seconds * 1000; nowMs += 250) report('reading volume data', (nowMs * MIB) / 1000, 600 * MIB);
  });
}

it('gives no total or time left once an estimate is exceeded', () => {
  expect(measureTransfer('reading', 30, 20, 1000)).toMatchObject({ totalBytes: null, remainingMs: null });
});

it('logs no line for a short transfer, and few for a long one', async () => {
  const lines: string[] = [];
  await transfer(1, { note: (line) => void lines.push(line) });
  expect(lines).toHaveLength(0);
  await transfer(600, { note: (line) => void lines.push(line) });
  expect(lines).toHaveLength(13);
});

it('stores the progress once a second, and clears it at the end', async () => {
  const stored: (TransferProgress | null)[] = [];
  await transfer(2, { store: (progress) => void stored.push(progress) });
  expect(stored).toMatchObject([
    { doneBytes: MIB, totalBytes: 600 * MIB, bytesPerSecond: MIB, remainingMs: 599_000 },
    { doneBytes: 2 * MIB, remainingMs: 598_000 },
    null,
  ]);
});

it('overwrites one line on a terminal, and clears it at the end', async () => {
  const written: string[] = [];
  const screen = { write: (text: string) => void written.push(text), columns: 80, rows: 24 };
  await transfer(1, withTransferLine({ screen }, QUIET_CALL));
  expect(written.slice(-2)).toEqual([
    '\r\u001b[Kreading volume data: 1.0 MiB of 600.0 MiB, 1.0 MiB/s, 9m59s left',
    '\r\u001b[K',
  ]);
});
