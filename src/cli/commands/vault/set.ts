// `windlass vault set`: stores a secret. The value is never an argument, because other users can see those.

import type { SetSecretResult } from '../../../app/vault/secrets.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, listFlag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { readBounded } from '../../read-bounded.ts';
import { readScopeFlag, SCOPE_FLAG } from './vault.ts';

const MAX_VALUE_BYTES = 64 * 1024;

export const set: Command = {
  path: ['vault', 'set'],
  summary: 'store a secret in the vault',
  details:
    'Reads the value from stdin, a file or a hidden prompt. For a stack with `nodes`, stack/NAME sets it for every copy. Without --scope, it is refused if a stack has its own value and none uses that of the fleet.',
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
    const key = args[0] ?? '';
    // `resolveStackArguments` has turned --scope into a list if it names a stack that runs on several nodes.
    const copies = listFlag(flags, 'scope').map((scope) => readScopeFlag({ scope }, null));
    const scopes = copies.length > 0 ? copies : [readScopeFlag(flags, 'fleet')];
    const app = await openApp('state');
    // The check comes first, so that nobody types a secret only to be refused.
    const keptBy = flags['scope'] === undefined ? await app.vault.checkFleetValue({ key }) : [];
    const file = textFlag(flags, 'from-file');
    const bytes =
      file === undefined
        ? await io.readSecret({
            question: `Value of ${key} (not shown): `,
            maxBytes: MAX_VALUE_BYTES + 2,
            signal: stop,
          })
        : await readBounded(file, MAX_VALUE_BYTES + 2, 'a secret');
    const value = decodeSecret(bytes);
    const stored: SetSecretResult[] = [];
    for (const scope of scopes) stored.push(await app.vault.set({ key, scope, value }));
    if (json) io.json(copies.length > 0 ? stored : { ...stored[0], ...(keptBy.length > 0 && { keptBy }) });
    for (const { scope, result } of stored)
      io.log(
        result === 'same'
          ? `secret ${key} in ${scope} already has this value`
          : `${result === 'made' ? 'created' : 'updated'} secret ${key} in ${scope}; stacks that use it are redeployed at the next reconcile`,
      );
    if (keptBy.length > 0)
      io.log(`these stacks keep their own ${key}, which only --scope replaces: ${keptBy.join(', ')}`);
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
