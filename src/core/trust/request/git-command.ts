// Builds the shell command with which a requester who has only git signs a request file.
import { quoteWord } from '../../request/commands.ts';
import { formatStatement } from '../statement.ts';
import type { TrustAnchor } from '../trust-anchor.ts';
import type { RequestFile } from './request-file.ts';

/** `policy` is the digest of the policy in effect. The signer's shell draws the nonce, so each use has its own. */
export function formatGitCommand(file: RequestFile, anchor: TrustAnchor, policy: string): string {
  const { id, sha256: subject, expiresMs } = file;
  const { fleetId: fleet, ref, environment } = anchor;
  const claims = { type: 'request', fleet, ref, environment, subject, policy, expiresMs, nonce: subject } as const;
  const lines = formatStatement({ ...claims, title: `Request ${id}` })
    .trimEnd()
    .split('\n');
  const words = lines.map((line) =>
    line.startsWith('Windlass-Nonce:') ? '"Windlass-Nonce: $nonce"' : quoteWord(line),
  );
  const tag = `windlass/request/${id}/$nonce`;
  return [
    "nonce=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \\n')",
    `printf '%s\\n' ${words.join(' ')} | git tag -s -F - ${tag}`,
    `git push origin ${tag}`,
  ].join(' && ');
}
