// `windlass doctor`: checks the installation and prints one line per check, with help for each failure.

import type { Call } from '../../../app/call.ts';
import { type CheckResult, toFailedStart } from '../../../app/system/doctor/check-result.ts';
import type { Command, OpenedApp } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import type { Io } from '../../io.ts';

export const command: Command = {
  path: ['doctor'],
  summary: 'check the installation for problems',
  details:
    'Checks the state directory, settings, Docker engine, Compose, source, clock, vault, trust, archive stores, recovery kit, locks and controller.',
  usage: '',
  example: 'windlass doctor',
  flags: { problems: { type: 'boolean', help: 'show only the warnings and failures' } },
  arity: [0, 0],
  async run({ io, json, flags, open, call }) {
    const all = await runChecks(open('state'), call);
    const checks = all.filter(({ ok, warning }) => !flags['problems'] || !ok || warning);
    if (json) io.json(checks);
    else if (checks.length === 0) io.print('Nothing needs attention.');
    else printChecks(io, checks);
    return checks.every((result) => result.ok) ? EXIT.done : EXIT.failed;
  },
};

export const runChecks = (opening: Promise<OpenedApp>, call: Call): Promise<readonly CheckResult[]> =>
  opening.then(
    async ({ app, checkServer }) => [
      ...(await app.system.doctor(call)),
      ...((await checkServer?.().catch(toFailedStart)) ?? []),
    ],
    toFailedStart,
  );

export function printChecks(io: Io, checks: readonly CheckResult[]): void {
  for (const result of checks) {
    const passed = result.warning ? io.paint('yellow', 'WARN') : io.paint('green', 'ok  ');
    io.print(`${result.ok ? passed : io.paint('red', 'FAIL')} ${result.check.padEnd(10)} ${result.says}`);
    if ((!result.ok || result.warning) && result.help !== '') io.print(`     ${''.padEnd(10)} help: ${result.help}`);
  }
}
