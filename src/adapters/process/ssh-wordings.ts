// The wordings of OpenSSH, through which git and the engines of other nodes are reached, and which signs commits.
import { type WordingTable, wording } from '../../core/wording.ts';

const V9_SOURCE = 'OpenSSH 9.2p1 (source)';
const V10_SOURCE = 'OpenSSH 10.5p1 (source)';

export const SSH_WORDINGS = {
  hostKeyChanged: [wording(/REMOTE HOST IDENTIFICATION HAS CHANGED|REVOKED HOST KEY/, V9_SOURCE, V10_SOURCE)],
  hostKeyRefused: [
    wording(/Host key verification failed/, V9_SOURCE, V10_SOURCE),
    wording(/No .* host key is known/, V9_SOURCE, V10_SOURCE),
  ],
  keyRefused: [
    wording(/Permission denied \(/, V9_SOURCE, V10_SOURCE),
    wording(/Too many authentication failures/, V9_SOURCE, V10_SOURCE),
  ],
  /** The match is the whole line. */
  keyUnusable: [wording(/^(?:Load key|no such identity:) .*/m, V9_SOURCE, V10_SOURCE)],
  unreachable: [wording(/ssh: (?:Could not resolve hostname|connect to host)/, V9_SOURCE, V10_SOURCE)],
  forwardingRefused: [wording(/channel \d+: open failed/, V9_SOURCE, V10_SOURCE)],
  wrongPassphrase: [wording(/incorrect passphrase/i, V9_SOURCE, V10_SOURCE)],
  noKeyInAgent: [
    wording(/agent refused|agent socket/i, V9_SOURCE, V10_SOURCE),
    wording(/No private key found|couldn't find key in agent/i, V9_SOURCE, V10_SOURCE),
  ],
} satisfies WordingTable;
