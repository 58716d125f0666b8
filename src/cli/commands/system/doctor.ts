// `windlass doctor`: checks the installation and prints one line per check, with help for each failure.

import type { App } from '../../../app/app.ts';
import { CheckFailure, type CheckResult, HELP_OVERRIDES } from '../../../app/system/doctor/check-result.ts';
import { doctorChecks, listStores } from '../../../app/system/doctor/checks.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const command: Command = {
  path: ['doctor'],
  summary: 'check the installation for problems',
  details:
    'Checks the state directory, Docker engine, Compose, source, clock, vault, trust, archive stores, locks and controller.',
  usage: '',
  example: 'windlass doctor',
  arity: [0, 0],
  async run({ io, json, openApp, forceStop }) {
    const checks: CheckResult[] = [];
    const check = async (name: string, help: string, runCheck: () => Promise<string>): Promise<void> => {
      try {
        checks.push({ check: name, ok: true, says: await runCheck(), help: '' });
      } catch (error) {
        const fault = asFault(error, 'ENGINE_REFUSED');
        const specificHelp = error instanceof CheckFailure ? error.help : null;
        const advice = specificHelp ?? (error instanceof Fault ? (HELP_OVERRIDES[fault.code] ?? fault.help) : help);
        checks.push({ check: name, ok: false, says: fault.message, help: advice });
      }
    };
    let opened: App | null = null;
    await check('state', 'free up disk space, or choose another directory with --state', async () => {
      opened = await openApp('state');
      return doctorChecks.state(opened);
    });
    if (opened !== null) {
      const app: App = opened;
      await check('engine', '', () => doctorChecks.engine(app));
      await check('compose', 'install the Docker Compose plugin, version 2.40 or newer', () =>
        doctorChecks.compose(app),
      );
      let tip = '';
      await check('source', 'specify the repository with --source', async () => {
        const { source } = app.deps;
        if (source.spec.url === '') return 'not configured; pass --source to check one';
        tip = await source.fetch();
        return `${source.spec.url} ${source.spec.ref} is at ${tip.slice(0, 12)}`;
      });
      await check('clock', 'set the clock of this machine, for example with an NTP client', () =>
        doctorChecks.clock(app, tip),
      );
      await check('vault', '', () => doctorChecks.vault(app));
      await check('trust', 'run `windlass trust status`', () => doctorChecks.trust(app, tip));
      for (const target of listStores(app))
        await check(target.name, '', () => doctorChecks.store(target, () => app.openArchives(target.replica).list()));
      const { repository } = app.deps.archives ?? {};
      if (repository) await check('restic', '', () => doctorChecks.repository(repository, forceStop));
      await check('locks', 'run `windlass unlock STACK`', async () => doctorChecks.locks(app));
      await check('controller', '', async () => doctorChecks.controller(app));
    }
    if (json) io.json(checks);
    else
      for (const result of checks) {
        io.print(
          `${result.ok ? io.paint('green', 'ok  ') : io.paint('red', 'FAIL')} ${result.check.padEnd(10)} ${result.says}`,
        );
        if (!result.ok) io.print(`     ${''.padEnd(10)} help: ${result.help}`);
      }
    return checks.every((result) => result.ok) ? EXIT.done : EXIT.failed;
  },
};
