// `windlass vault set`: stores a secret. The value is never an argument, because other users can see those.

import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { readBounded } from '../../read-bounded.ts';
import { readScopeFlag, SCOPE_FLAG } from './vault.ts';

const MAX_VALUE_BYTES = 64 * 1024;

export const set: Command = {
  path: ['vault', 'set'],
  summary: 'store a secret in the vault',
  details: 'Reads the value from stdin, a file or a hidden prompt.',
  usage: 'KEY',
  example: 'windlass vault set smtp-password --scope stack/shop --from-file password.txt',
  // Allow one extra argument, so that the generic arity error does not echo a secret passed by mistake.
  arity: [1, 2],
  flags: {
    scope: { ...SCOPE_FLAG, help: `${SCOPE_FLAG.help}; default: fleet` },
    'from-file': {
      type: 'string',
      value: 'FILE',
      help: 'read the value from a file; one trailing newline is removed',
    },
  },
  async run({ io, json, flags, args, openApp, stop }) {
    if (args.length > 1)
      throw new UsageError(
        'cannot take a secret from the command line, where other users of this host can read it\n  help     rotate that secret, then pipe the value in, use --from-file, or omit it to be prompted',
      );
    const name = { key: args[0] ?? '', scope: readScopeFlag(flags, 'fleet') };
    const file = textFlag(flags, 'from-file');
    const bytes =
      file === undefined
        ? await io.readSecret({
            question: `Value of ${name.key} (not shown): `,
            maxBytes: MAX_VALUE_BYTES + 2,
            signal: stop,
          })
        : await readBounded(file, MAX_VALUE_BYTES + 2, 'a secret');
    const value = decodeSecret(bytes);
    const app = await openApp('state');
    const stored = await app.vault.set({ ...name, value });
    const { result } = stored;
    if (json) io.json(stored);
    io.log(
      result === 'same'
        ? `secret ${name.key} in ${name.scope} already has this value`
        : `${result === 'made' ? 'created' : 'updated'} secret ${name.key} in ${name.scope}; stacks that use it are redeployed at the next reconcile`,
    );
    return EXIT.done;
  },
};

/** Decodes the value and drops the trailing newline that editors and `echo` add. */
function decodeSecret(bytes: Uint8Array): string {
  let text: string;
  try {
    text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes).replace(/\r?\n$/, '');
  } catch {
    throw new UsageError('the value is not valid UTF-8\n  help     encode it as base64');
  }
  if (text === '') throw new UsageError('the value is empty\n  help     pipe it in, or use --from-file');
  return text;
}
