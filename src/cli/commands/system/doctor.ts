// `windlass doctor`: checks the installation and prints one line per check, with help for each failure.

import { STATE_HELP, toFailedCheck } from '../../../app/system/doctor/check-result.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const command: Command = {
  path: ['doctor'],
  summary: 'check the installation for problems',
  details:
    'Checks the state directory, Docker engine, Compose, source, clock, vault, trust, archive stores, recovery kit, locks and controller.',
  usage: '',
  example: 'windlass doctor',
  arity: [0, 0],
  async run({ io, json, openApp, call }) {
    const checks = await openApp('state').then(
      (app) => app.system.doctor(call),
      (error: unknown) => [toFailedCheck('state', error, STATE_HELP)],
    );
    if (json) io.json(checks);
    else
      for (const result of checks) {
        const passed = result.warning ? io.paint('yellow', 'WARN') : io.paint('green', 'ok  ');
        io.print(`${result.ok ? passed : io.paint('red', 'FAIL')} ${result.check.padEnd(10)} ${result.says}`);
        if (!result.ok || result.warning) io.print(`     ${''.padEnd(10)} help: ${result.help}`);
      }
    return checks.every((result) => result.ok) ? EXIT.done : EXIT.failed;
  },
};
