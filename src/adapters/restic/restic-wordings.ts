// The wordings of restic's errors. Its exit codes tell only a missing repository, a lock and a wrong password apart.
import type { WordingTable } from '../../core/wording.ts';
import { S3_WORDINGS } from '../archive/s3/s3-wordings.ts';

const SEEN = ['restic 0.18.0'];
const IN_SOURCE = ['restic 0.18.0 (source)'];

export const RESTIC_WORDINGS = {
  full: [
    { pattern: /no space left on device|disk quota exceeded/i, seenIn: SEEN },
    { pattern: /unexpected HTTP response \(507\)/, seenIn: IN_SOURCE },
    ...S3_WORDINGS.full,
  ],
  /** The first group is the folder in which restic assembles a pack before it uploads it. */
  tempPack: [{ pattern: /(\/\S+)\/restic-temp-pack-/, seenIn: IN_SOURCE }],
  /** A backend that restic could not reach, or lost. Such a message may also have a wording of `damaged`. */
  outage: [
    {
      pattern: /unable to open (?:repository|config file)|unable to start the sftp session|ssh command exited/i,
      seenIn: IN_SOURCE,
    },
    {
      pattern:
        /connection (?:refused|reset|lost|timed out|closed)|no route to host|network is unreachable|no such host|i\/o timeout|broken pipe/i,
      seenIn: IN_SOURCE,
    },
  ],
  /** Corrupted or lost data. */
  damaged: [
    {
      pattern: /ciphertext verification failed|hash mismatch|invalid data returned|is (?:truncated|damaged)/i,
      seenIn: IN_SOURCE,
    },
    { pattern: /(?:ID|hash|size) does not match|unexpected EOF/i, seenIn: IN_SOURCE },
    {
      pattern:
        /not found in (?:repository|index)|file does not exist|no such file or directory|data seems to be missing|missing from the repository/i,
      seenIn: IN_SOURCE,
    },
    { pattern: /wrong hash|invalid encrypted data/i, seenIn: [] },
  ],
  /** An entry was deleted or replaced after a backup had listed its folder. */
  vanished: [
    {
      pattern:
        /no such file or directory$|not a directory$|too many levels of symbolic links$|changed type, refusing to archive$/,
      seenIn: IN_SOURCE,
    },
  ],
  /** A repair has dropped damaged data of the parent snapshot. restic then reads the files again. */
  parentIncomplete: [
    {
      pattern: /(?:^|: )tree \w+ is not known; |not found in the repository index; storing the file again$/,
      seenIn: IN_SOURCE,
    },
  ],
  /** A restore could not set, list or remove an attribute. The first group is the rest of the message. */
  attributeError: [{ pattern: /^xattr\.\w+ (.*)/s, seenIn: SEEN }],
  /** The first group is the path of the device node that a restore may not create. */
  refusedDevice: [{ pattern: /^mknod \/[^/]+\/(.*): operation not permitted$/s, seenIn: SEEN }],
  unsafeEntry: [{ pattern: /invalid child node name|node has invalid path/, seenIn: IN_SOURCE }],
  /** Narrower than `damaged`, because a restore also reports the errors of its target. */
  damagedBlob: [
    {
      pattern:
        /ciphertext verification failed|(?:decrypting|decompressing) blob|wrong data returned|hash mismatch|not found in (?:repository|index)|unknown blob/i,
      seenIn: IN_SOURCE,
    },
  ],
  restoredWrong: [{ pattern: /Unexpected content in|Invalid file size for/, seenIn: IN_SOURCE }],
} satisfies WordingTable;
