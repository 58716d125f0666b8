// `windlass recovery-kit`: writes the encrypted file with which `windlass bootstrap` restores the controller.
import { resolve } from 'node:path';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command, CommandContext } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { askPassphrase } from '../../kit-passphrase.ts';
import { readRecipients } from '../../recipients.ts';

export const command: Command = {
  path: ['recovery-kit'],
  summary: 'write the file that restores this controller elsewhere',
  details:
    "Writes the settings, keys and credentials that reach the controller's own backups, and starts those backups. The file is encrypted with age, to a passphrase from a prompt or WINDLASS_KIT_PASSPHRASE, or to a recipient.",
  usage: 'FILE',
  example: 'windlass recovery-kit /root/kit.age',
  arity: [1, 1],
  flags: {
    recipient: {
      type: 'string',
      value: 'AGE1…',
      multiple: true,
      help: 'encrypt to this age key instead of a passphrase; may be repeated',
    },
  },
  async run(context) {
    const { io, json, flags, args, openApp, call } = context;
    const recipients = readRecipients(flags);
    const askLock = async () =>
      recipients.length > 0 ? { recipients } : { passphrase: await choosePassphrase(context) };
    const result = await (await openApp('state')).system.writeKit({ file: resolve(args[0] ?? ''), askLock }, call);
    if (json) io.json(result);
    const saved = result.stores.filter(({ failure }) => failure === null);
    const warnings = [
      ...result.stores.flatMap(({ failure }) => failure ?? []),
      ...(saved.some(({ isOffHost }) => isOffHost) ? [] : ['no copy of the backups leaves this host']),
      ...result.omitted.map(({ path, problem }) => `${path} is not backed up: it ${problem}`),
      ...result.unsavedAccess.map((access) => `not backed up: ${access}`),
    ];
    for (const warning of warnings) io.log(`warning: ${warning}`);
    io.log(`backed the controller up to ${saved.map(({ store }) => store).join(', ')}`);
    io.log(`wrote ${args[0]}; keep it on another machine`);
    return saved.length === result.stores.length ? EXIT.done : EXIT.failed;
  },
};

/** Asks for the passphrase twice, because nobody would notice a typing error until the host is lost. */
async function choosePassphrase(context: CommandContext): Promise<string> {
  const passphrase = await askPassphrase(context, 'Passphrase for the kit: ');
  if (passphrase !== (await askPassphrase(context, 'Repeat it: ')))
    throw new UsageError('the passphrases differ; no kit was written');
  return passphrase;
}
