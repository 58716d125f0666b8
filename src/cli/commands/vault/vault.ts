// `windlass vault get|list|rm|key`: inspect and remove secrets. A value is printed only with `--reveal`.

import type { SecretName } from '../../../app/vault/access.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, type Flag, type Flags, textFlag } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';

type Scope = SecretName['scope'];

export const SCOPE_FLAG: Flag = { type: 'string', value: 'SCOPE', help: 'stack/NAME[@NODE], group/NAME or fleet' };

const SCOPE_NAME = '[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}';
const SCOPE = new RegExp(`^(?:fleet|group/${SCOPE_NAME}|stack/${SCOPE_NAME}(?:@${SCOPE_NAME})?)$`);

/** Reads a scope flag, which is required if `fallback` is null. Throws UsageError. */
export function readScopeFlag(flags: Flags, fallback: Scope | null, name = 'scope'): Scope {
  const scope = textFlag(flags, name);
  if (scope === undefined) {
    if (fallback === null)
      throw new UsageError(
        `--${name} is missing\n  help     pass --${name} stack/NAME, --${name} group/NAME or --${name} fleet`,
      );
    return fallback;
  }
  if (!SCOPE.test(scope)) throw new UsageError(`--${name} takes stack/NAME, group/NAME or fleet, not ${scope}`);
  return scope as Scope;
}

export const get: Command = {
  path: ['vault', 'get'],
  summary: "show a secret's metadata, or its value with --reveal",
  usage: 'KEY',
  example: 'windlass vault get smtp-password --scope fleet --reveal',
  arity: [1, 1],
  flags: {
    scope: { ...SCOPE_FLAG, help: `${SCOPE_FLAG.help}; default: fleet` },
    reveal: { type: 'boolean', help: "print only the secret's value to stdout" },
  },
  async run({ io, json, flags, args, openApp }) {
    const name = { key: args[0] ?? '', scope: readScopeFlag(flags, 'fleet') };
    const app = await openApp('state');
    if (flags['reveal']) {
      const secret = await app.vault.reveal(name);
      io.printUnredacted(json ? JSON.stringify(secret, null, 2) : secret.value);
      return EXIT.done;
    }
    const metadata = await app.vault.describe(name);
    if (json) io.json(metadata);
    else {
      const age = formatAge(app.system.nowMs() - metadata.updatedAtMs);
      io.print(`secret ${name.key} in ${name.scope}: set ${age} ago, ${metadata.length}`);
    }
    return EXIT.done;
  },
};

export const list: Command = {
  path: ['vault', 'list'],
  summary: 'list the names of the secrets',
  usage: '',
  example: 'windlass vault list',
  arity: [0, 0],
  flags: { scope: { ...SCOPE_FLAG, help: `list only this scope: ${SCOPE_FLAG.help}` } },
  async run({ io, json, flags, openApp }) {
    const scope = flags['scope'] === undefined ? null : readScopeFlag(flags, null);
    const app = await openApp('state');
    const secrets = await app.vault.list({ scope });
    const now = app.system.nowMs();
    if (json) io.json(secrets);
    else if (secrets.length === 0) io.log('no secrets found');
    else
      io.table(
        ['SCOPE', 'KEY', 'SET'],
        secrets.map((secret) => [secret.scope, secret.key, `${formatAge(now - secret.updatedAtMs)} ago`]),
      );
    return EXIT.done;
  },
};

export const rm: Command = {
  path: ['vault', 'rm'],
  summary: 'permanently remove a secret',
  usage: 'KEY',
  example: 'windlass vault rm smtp-password --scope fleet --yes',
  arity: [1, 1],
  flags: { scope: SCOPE_FLAG, yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' } },
  async run({ io, json, flags, args, openApp, stop }) {
    const name = { key: args[0] ?? '', scope: readScopeFlag(flags, null) };
    const app = await openApp('state');
    // Report a missing secret before asking.
    if (!flags['yes']) await app.vault.describe(name);
    await requireConfirmation(
      { io, flags, stop },
      `Permanently remove secret ${name.key} in ${name.scope}?`,
      'pass --yes to remove the secret permanently',
    );
    const result = await app.vault.remove(name);
    if (json) io.json(result);
    io.log(`removed secret ${name.key} in ${name.scope}; if a stack generates it, the next deploy creates a new value`);
    return EXIT.done;
  },
};

export const key: Command = {
  path: ['vault', 'key'],
  summary: "print this controller's age recipient (public key)",
  usage: '',
  example: 'windlass vault key',
  arity: [0, 0],
  async run({ io, json, openApp }) {
    const result = await (await openApp('state')).vault.recipient();
    if (json) io.json(result);
    else io.print(result.recipient);
    return EXIT.done;
  },
};
