// `windlass doctor`: checks the installation and prints what needs attention, with help for each failure.

import type { Call } from '../../../app/call.ts';
import { type CheckResult, isCostCheck, STATUS_CHECK, toFailedStart } from '../../../app/system/doctor/check-result.ts';
import { plural } from '../../../core/plural.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command, OpenedApp } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import type { Io } from '../../io.ts';

export const command: Command = {
  path: ['doctor'],
  summary: 'check the installation for problems',
  details:
    'Checks the state directory, settings, Docker engine, Compose, source, clock, vault, trust, archive stores, stacks, recovery kit, locks and controller. Prints the failures, the warnings and the fingerprint of the status key, and counts the other checks. The JSON has them all.',
  usage: '',
  example: 'windlass doctor',
  flags: {
    all: { type: 'boolean', help: 'show every check' },
    problems: { type: 'boolean', help: 'show only the warnings and failures' },
  },
  arity: [0, 0],
  async run({ io, json, flags, open, call }) {
    if (flags['all'] && flags['problems']) throw new UsageError('--all contradicts --problems: remove one of them');
    const all = await runChecks(open('state'), call);
    const checks = flags['problems'] ? all.filter(isProblem) : all;
    if (json) io.json(checks);
    else if (checks.length === 0) io.print('Nothing needs attention.');
    else if (flags['all']) printChecks(io, checks);
    else printSummary(io, checks);
    return checks.every((result) => result.ok) ? EXIT.done : EXIT.failed;
  },
};

const isProblem = ({ ok, warning }: CheckResult): boolean => !ok || warning === true;

function printSummary(io: Io, checks: readonly CheckResult[]): void {
  // People compare the fingerprint of the status key with the one that their clone has pinned.
  const shown = checks.filter((result) => isProblem(result) || result.check === STATUS_CHECK);
  // The checks that tell what takes up space follow a disk's check, whose help refers to them.
  const lacksSpace = shown.some(({ check }) => check === 'disk');
  const listed = checks.filter((result) => shown.includes(result) || (lacksSpace && isCostCheck(result)));
  printChecks(io, listed);
  const passed = checks.length - listed.length;
  if (passed > 0) io.print(`${plural(passed, listed.length > 0 ? 'other check' : 'check')} passed; --all shows them.`);
}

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
