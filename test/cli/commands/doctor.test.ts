// Which checks `windlass doctor` prints.
import { expect, it } from 'vitest';
import type { CheckResult } from '../../../src/app/system/doctor/check-result.ts';
import { command } from '../../../src/cli/commands/system/doctor.ts';

const pass = (check: string, says = 'fine'): CheckResult => ({ check, ok: true, says, help: '' });
const HEALTHY = [pass('state'), pass('disk'), pass('images attic'), pass('old data')];

async function run(checks: readonly CheckResult[], flags = {}, json = false) {
  const printed: unknown[] = [];
  const print = (item: unknown) => void printed.push(item);
  const io = { print, json: print, paint: (_colour: string, text: string) => text };
  const open = async () => ({ app: { system: { doctor: async () => checks } } });
  const code = await command.run({ io, json, flags, open, call: {} } as never);
  return { code, printed };
}

it('prints one line if nothing needs attention', async () => {
  expect(await run(HEALTHY)).toEqual({ code: 0, printed: ['4 checks passed; --all shows them.'] });
});

it('prints failures, warnings and the status key, and counts the rest', async () => {
  const { code, printed } = await run([
    ...HEALTHY,
    { check: 'engine', ok: false, says: 'down', help: 'start it' },
    { ...pass('kit', 'outdated'), warning: true },
    pass('status', 'signed by SHA256:abc'),
  ]);
  expect(code).toBe(1);
  expect(printed).toEqual([
    'FAIL engine     down',
    '                help: start it',
    'WARN kit        outdated',
    'ok   status     signed by SHA256:abc',
    '4 other checks passed; --all shows them.',
  ]);
});

it('says what takes the space of a disk that runs out of it', async () => {
  const { printed } = await run([{ ...pass('disk', 'low'), warning: true }, ...HEALTHY]);
  expect(printed).toEqual([
    'WARN disk       low',
    'ok   images attic fine',
    'ok   old data   fine',
    '2 other checks passed; --all shows them.',
  ]);
});

it('has every check with --all and in JSON', async () => {
  expect((await run(HEALTHY, { all: true })).printed).toHaveLength(HEALTHY.length);
  expect((await run(HEALTHY, {}, true)).printed).toEqual([HEALTHY]);
});
