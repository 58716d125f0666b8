// The wordings of Nodemailer and OpenSSL for a failed SMTP connection. Nodemailer replaces the error's own code.
import type { WordingTable } from '../../core/wording.ts';

export const MAIL_WORDINGS = {
  notTls: [{ pattern: /wrong version number|packet length too long/, seenIn: ['OpenSSL 3.5.10'] }],
  /** A port with implicit TLS waits for the client, and may close the connection when it has waited too long. */
  noGreeting: [
    { pattern: /Greeting never received|Connection closed/, seenIn: ['Nodemailer 11.4.1'] },
    { pattern: /ECONNRESET/, seenIn: [] },
  ],
  unknownAuthority: [
    { pattern: /self[- ]signed certificate/, seenIn: ['OpenSSL 3.5.10'] },
    { pattern: /unable to (?:get local issuer|verify the first) certificate/, seenIn: [] },
  ],
} satisfies WordingTable;
