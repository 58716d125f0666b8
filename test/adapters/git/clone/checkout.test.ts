// Tests how `init` reads the files of the operator's checkout.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { openCheckout } from '../../../../src/adapters/git/clone/checkout.ts';

it('drops a byte order mark, and refuses UTF-16 where the text must be exact', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-checkout-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  execFileSync('git', ['init', '-q', folder]);
  writeFileSync(join(folder, 'marked'), '\ufeffservices:');
  writeFileSync(join(folder, 'wide'), '\ufeffservices:', 'utf16le');
  const checkout = await openCheckout(folder);
  expect([checkout.read('marked'), checkout.read('marked', true)]).toEqual(['services:', 'services:']);
  expect(checkout.read('wide', true)).toEqual({ refused: 'not-utf8' });
});
