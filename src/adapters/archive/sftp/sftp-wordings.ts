// The wordings of the ssh2 library and of SFTP servers, for the errors that have no code of their own.
import type { WordingTable } from '../../../core/wording.ts';

export const SFTP_WORDINGS = {
  /** Some servers add the system's text to the generic status of SFTP version 3. OpenSSH says only "Failure". */
  full: [{ pattern: /no space left on device|quota exceeded/i, seenIn: [] }],
  needsPassphrase: [{ pattern: /no passphrase given/, seenIn: ['ssh2 2.0.0 (source)'] }],
  unreadableKey: [{ pattern: /Cannot parse privateKey/, seenIn: ['ssh2 2.0.0 (source)'] }],
  otherHostKeyType: [{ pattern: /no matching host key format/, seenIn: ['ssh2 2.0.0 (source)'] }],
} satisfies WordingTable;
