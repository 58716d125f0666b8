// Reads the age recipients of `--recipient`.
import { UsageError } from '../core/usage-error.ts';
import { type Flags, listFlag } from './command.ts';

export function readRecipients(flags: Flags): readonly string[] {
  const recipients = listFlag(flags, 'recipient');
  for (const recipient of recipients)
    if (!/^age1[0-9a-z]{20,4000}$/.test(recipient))
      throw new UsageError(
        recipient.startsWith('AGE-SECRET-KEY-')
          ? '--recipient takes a public key (age1…), not a secret key; rotate the key that you just passed'
          : `--recipient takes an age recipient (age1…), not ${recipient.slice(0, 80)}`,
      );
  return recipients;
}
