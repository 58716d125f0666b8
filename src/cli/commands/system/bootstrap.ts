// `windlass bootstrap`: restores a lost controller on a new host, and brings its stacks back or says how to.
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { askPassphrase } from '../../kit-passphrase.ts';
import { readBounded } from '../../read-bounded.ts';

const MAX_KIT_BYTES = 128 * 1024 * 1024;
const MAX_IDENTITY_BYTES = 64 * 1024;

export const command: Command = {
  path: ['bootstrap'],
  summary: 'replace a lost host, using its recovery kit',
  details:
    'Restores the settings, keys, vault and state to their old paths, or to --config, --state and --overlay. A stack whose data is only in an archive waits for a recovery request. On a terminal, the command offers to clone the checkout, start the service and sign that request, and then follows each stack until it runs. Without a terminal, it changes no container, and prints the next commands. Exits with 1 if a node could not be checked, or a stack that it followed is not back. It is safe to run it again.',
  usage: 'FILE',
  example: 'windlass bootstrap kit.age',
  arity: [1, 1],
  flags: {
    identity: { type: 'string', value: 'FILE', help: 'the age key of a kit that has no passphrase' },
    checkout: {
      type: 'string',
      value: 'DIR',
      help: 'on a terminal, where to clone the repository; default: the overlay',
    },
    'dry-run': { type: 'boolean', help: 'only check that the kit opens a backup, and list its files' },
    force: { type: 'boolean', help: 'go on even if the old controller runs; it stops once it sees the new one' },
    'keep-settings': { type: 'boolean', help: "use this host's windlass.yaml instead of the restored one" },
  },
  async run(context) {
    const { io, json, flags, args, call } = context;
    if (!context.newHost) throw new UsageError('bootstrap is not available in this program');
    const isGuided = io.interactive && !json && !flags['dry-run'];
    if (flags['checkout'] === '') throw new UsageError('--checkout needs a path');
    if (flags['checkout'] !== undefined && !isGuided)
      throw new UsageError(
        '--checkout works only on a terminal, without --dry-run and -o\n  help     omit it, and run `git clone` yourself',
      );
    const path = args[0] ?? '';
    const keyFile = textFlag(flags, 'identity');
    const input = {
      path,
      armored: (await readBounded(path, MAX_KIT_BYTES, 'a recovery kit')).toString('latin1'),
      identity: keyFile && (await readBounded(keyFile, MAX_IDENTITY_BYTES, 'an age key')).toString('utf8'),
      askPassphrase: () => askPassphrase(context, 'Passphrase of the kit: '),
    };
    const [newHost, view] = await Promise.all([context.newHost(), import('../../views/bootstrap.ts')]);
    const logWarnings = (warnings: readonly string[]): void => {
      for (const warning of warnings) io.log(`warning: ${warning}`);
    };
    if (flags['dry-run']) {
      const check = await newHost.checkKit(flags, input, call);
      if (json) io.json(check);
      else io.print(check.files.join('\n'));
      logWarnings(check.warnings);
      io.log(view.formatKitCheck(check, Date.now()));
      return EXIT.done;
    }
    const result = await newHost.restoreController(flags, input, call);
    logWarnings([
      ...result.warnings,
      ...result.unchecked.map(({ node, problem }) => `cannot check node ${node}: ${problem}`),
    ]);
    if (json) io.json(result);
    else io.print(view.formatRestored(result, Date.now()));
    if (!json && !isGuided) io.print(view.formatNextSteps(result));
    const exitCode = isGuided
      ? await (await import('./lead-recovery.ts')).leadRecovery(context, newHost, result)
      : EXIT.done;
    return result.unchecked.length > 0 ? EXIT.failed : exitCode;
  },
};
