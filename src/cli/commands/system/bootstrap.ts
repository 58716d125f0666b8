// `windlass bootstrap`: restores a lost controller on a new host, and says how to get each stack back.
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { askPassphrase } from '../../kit-passphrase.ts';
import { readBounded } from '../../read-bounded.ts';

const MAX_KIT_BYTES = 128 * 1024 * 1024;
const MAX_IDENTITY_BYTES = 64 * 1024;

export const command: Command = {
  path: ['bootstrap'],
  summary: 'restore a lost controller from its recovery kit',
  details:
    'Restores the settings, keys, vault and state to their old paths, or to --config, --state and --overlay. It changes no container. A stack whose data is only in an archive waits for the recovery request that the command prints. Exits with 1 if a node could not be checked. It is safe to run it again.',
  usage: 'FILE',
  example: 'windlass bootstrap kit.age',
  arity: [1, 1],
  flags: {
    identity: { type: 'string', value: 'FILE', help: 'the age key of a kit that has no passphrase' },
    'dry-run': { type: 'boolean', help: 'only check that the kit opens a backup, and list its files' },
    force: { type: 'boolean', help: 'go on even if the old controller runs; it stops once it sees the new one' },
    'keep-settings': { type: 'boolean', help: "use this host's windlass.yaml instead of the restored one" },
  },
  async run(context) {
    const { io, json, flags, args, call } = context;
    if (!context.newHost) throw new UsageError('bootstrap is not available in this program');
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
    else io.print(view.formatBootstrap(result, Date.now()));
    return result.unchecked.length > 0 ? EXIT.failed : EXIT.done;
  },
};
