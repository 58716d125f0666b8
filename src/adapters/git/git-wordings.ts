// The wordings of git. Those that it passes on from ssh are in ../process/ssh-wordings.ts.
import { type WordingTable, wording } from '../../core/wording.ts';

const V2_39 = 'git 2.39.5';
const V2_39_SOURCE = 'git 2.39.5 (source)';
const V2_55_SOURCE = 'git 2.55.0 (source)';

export const GIT_WORDINGS = {
  noRemoteRef: [
    wording(/couldn't find remote ref/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/no such ref was fetched/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/Remote branch .* not found/i, V2_39_SOURCE, V2_55_SOURCE),
  ],
  otherHash: [
    wording(/mismatched algorithms/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/unknown object format/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/unsupported object format/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/object format mismatch/i),
  ],
  shallowUpdate: [wording(/shallow update not allowed/i, V2_39_SOURCE, V2_55_SOURCE)],
  /** A fetch prints this and exits with 0, without updating the ref. */
  shallowRoots: [wording(/shallow roots are not allowed/i, V2_39_SOURCE, V2_55_SOURCE)],
  /** Lines that start with `remote:` are about the server's disk and memory, here and in `tooLarge`. */
  cannotWrite: [
    wording(/^(?!remote:).*(?:No space left on device|Disk quota exceeded|Read-only file system)/im),
    wording(/^(?!remote:).*unable to write (?:sha1|loose object|file)/im, V2_39_SOURCE, V2_55_SOURCE),
  ],
  tooLarge: [
    wording(/^(?!remote:).*out of memory/im, V2_39_SOURCE, V2_55_SOURCE),
    wording(/over limit/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/exceeds maximum allowed size/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/object too large/i, V2_39_SOURCE, V2_55_SOURCE),
  ],
  noLogin: [
    wording(/could not read (?:Username|Password)/i, V2_39, V2_55_SOURCE),
    wording(/terminal prompts disabled/i, V2_39, V2_55_SOURCE),
  ],
  /** The last wording comes from forges. */
  loginRefused: [
    wording(/Authentication failed/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/(?:returned error: |HTTP )40[13]\b/i, V2_39),
    wording(/invalid credentials|HTTP Basic: Access denied|Permission to .* denied/i),
  ],
  /** Forges answer like this for a private repository too, so as not to reveal that it exists. */
  noRepository: [
    wording(/repository (?:'.*' )?not found/i, V2_39, V2_55_SOURCE),
    wording(/project you were looking for could not be found|Cannot find repository/i),
  ],
  /** Git passes these on from curl. */
  unreachable: [wording(/Could not resolve host:|Failed to connect to /, V2_39)],
  otherOwner: [wording(/dubious ownership/i, V2_39_SOURCE, V2_55_SOURCE)],
  redirect: [wording(/(?:returned error: |HTTP )30[12378]\b/i, V2_39)],
  malformedObject: [
    wording(/fsck error|error in object/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/badTree|hasDotgit|treeNotSorted|duplicateEntries/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/malformed mode in tree entry/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/broken at object/i),
  ],
  /** The group is the ID of the object. */
  malformedHeader: [
    wording(/\bobject ([0-9a-f]{40}): (?:nulInHeader|unterminatedHeader)\b/i, V2_39_SOURCE, V2_55_SOURCE),
  ],
  objectsMissing: [
    wording(/did not send all necessary objects|corruption on the remote side/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/unresolved deltas|bad object|not our ref/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/unable to read tree/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/missing blob|missing tree/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/early EOF in/i),
  ],
  unadvertised: [wording(/unadvertised object/, V2_39_SOURCE, V2_55_SOURCE)],
  noObject: [wording(/Not a valid (?:commit|object) name/i, V2_39_SOURCE, V2_55_SOURCE)],
  lockHeld: [
    wording(/cannot lock ref/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/\.lock': File exists|Unable to create .*\.lock/i, V2_39_SOURCE, V2_55_SOURCE),
  ],
  /** Even a forced push fails if another one moves the ref at the same moment. */
  lostRace: [
    wording(/cannot lock ref|failed to update ref/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/reference already exists/i, V2_39_SOURCE, V2_55_SOURCE),
    wording(/incorrect old value/i, V2_55_SOURCE),
  ],
  noPushOptions: [wording(/does not support push options/, V2_39_SOURCE, V2_55_SOURCE)],
  noIdentity: [
    wording(/identity unknown|tell me who you are|empty ident|auto-detect email/i, V2_39_SOURCE, V2_55_SOURCE),
  ],
  noSigningKey: [wording(/user\.signing[kK]ey/, V2_39_SOURCE, V2_55_SOURCE)],
  /** Git passes these and the next on from gpg. */
  noGpgKey: [wording(/No secret key|skipped "/i)],
  noGpgPrompt: [wording(/Inappropriate ioctl|No pinentry|cannot open '\/dev\/tty'/i)],
} satisfies WordingTable;
