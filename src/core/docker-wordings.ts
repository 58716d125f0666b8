// The wordings of the Docker engine and Swarm. test/integration/engine-wordings.sweep.test.ts provokes them with both
// image stores.
import { type WordingTable, wording } from './wording.ts';

const V26 = 'Docker 26.1.5';
const V26_SOURCE = 'Docker 26.1.5 (source)';
const V28 = 'Docker 28.5.2';
const V28_SOURCE = 'Docker 28.5.2 (source)';
const V29_SOURCE = 'Docker 29.7.2 (source)';

export const DOCKER_WORDINGS = {
  noImage: [wording(/no such image: (?<image>\S+)/i, V26, V28, V29_SOURCE)],
  /** The containerd store sends these with status 404, like an unknown image, while it removes another image. */
  removedImagePart: [
    wording(/content digest \S+ not found/, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/snapshot \S+ does not exist/, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  /** These come from the engine's client, which is a part of Compose. */
  unreachable: [
    wording(/cannot connect to the docker daemon/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/error during connect:/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/failed to connect to the docker api/i, V29_SOURCE),
  ],
  /** The engine words this by whether a container or another program holds the port. */
  portTaken: [
    wording(/bind for (?:(?<hostIp>\S+):)?(?<port>\d+) failed: port is already allocated/i, V26, V28, V29_SOURCE),
    wording(/listen (?<protocol>tcp|udp|sctp)[46]? (?<hostIp>\S*):(?<port>\d+): bind: address already in use/i, V26),
    wording(
      /failed to bind host port (?:for )?(?<hostIp>\S*?):(?<port>\d+)[:/].*address already in use/i,
      V28,
      V29_SOURCE,
    ),
    wording(/exposing port (?<protocol>tcp|udp) (?<hostIp>\S*):(?<port>\d+)/i),
  ],
  /** The engine's address allocator writes a capital A, and the errors about ports do not. */
  addressTaken: [wording(/Address already in use/, V26, V28, V29_SOURCE)],
  unnamedPortTaken: [wording(/address already in use/, V26, V28)],
  ambiguousNetwork: [wording(/network (?<network>\S+) is ambiguous/i, V26_SOURCE, V28_SOURCE, V29_SOURCE)],
  noSubnetLeft: [
    wording(/non-overlapping ipv4 address pool/i, V26),
    wording(/address pools have been fully subnetted/i, V28, V29_SOURCE),
  ],
  subnetOverlaps: [
    wording(/pool overlaps/i, V26, V28, V29_SOURCE),
    wording(/networks have overlapping/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  apiMismatch: [wording(/client version \S+ is too (?:new|old)/i, V26_SOURCE, V28_SOURCE, V29_SOURCE)],
  nameTaken: [
    wording(
      /container name "\/?(?<name>[^"]+)" is already in use by container "?(?<container>\w+)/i,
      V26,
      V28,
      V29_SOURCE,
    ),
  ],
  paused: [wording(/is paused/i, V26, V28, V29_SOURCE), wording(/paused container/i, V26, V28, V29_SOURCE)],
  noBindSource: [wording(/bind source path does not exist: (?<path>.+)/i, V26, V28, V29_SOURCE)],
  /** The engine passes on the text of the error number. */
  diskFull: [wording(/no space left on device/i, V26, V28)],
  removalInProgress: [wording(/already in progress/, V26_SOURCE, V28_SOURCE, V29_SOURCE)],
  execFailed: [wording(/exec failed/i, V26, V28)],
  noProgram: [wording(/executable file not found/i, V26, V28, V29_SOURCE)],
  programDenied: [wording(/permission denied/i, V26, V28)],
  foreignProgram: [wording(/exec format error/i)],
  containerGone: [
    wording(/is not running/i, V26, V28, V29_SOURCE),
    wording(/no such container/i, V26, V28, V29_SOURCE),
  ],
  /** A copy into a container that has a mount below /var/run, if that is a link to /run. */
  linkedRunFolder: [wording(/\b\w+at var\/run\b.*: (?:path escapes from parent|file exists)/)],
  /** The engine refuses a definition, or a proxy or plugin forbids a call, which it would do every time. */
  lasting: [
    wording(/does not exist/i, V26, V28, V29_SOURCE),
    wording(/no such file/i),
    wording(/unable to find user/i, V26, V28, V29_SOURCE),
    wording(/invalid /i, V26, V28, V29_SOURCE),
    wording(/forbidden/i),
    wording(/authorization denied/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  /** A container is refused the namespace of another that has crashed. */
  crashedPeer: [
    wording(/cannot join/i, V26, V28, V29_SOURCE),
    wording(/is restarting/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  /** Go's and HTTP's words for an engine that is overloaded or restarting, as Compose passes them on. */
  overloaded: [
    wording(/deadline exceeded|connection reset|broken pipe|\bEOF\b|i\/o timeout/i),
    wording(/internal server error|bad gateway|unavailable/i),
  ],
  inUse: [wording(/in use by/i, V26, V28, V29_SOURCE), wording(/has active endpoints/i, V26, V28, V29_SOURCE)],
  staleService: [
    wording(/update out of sequence/i, V26, V28, V29_SOURCE),
    wording(/service \S+ not found/i, V26, V28, V29_SOURCE),
  ],
  notManager: [
    wording(/not a swarm manager/i, V26, V28, V29_SOURCE),
    wording(/not part of a swarm/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  noLeader: [
    wording(/does not have a leader/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/no elected cluster leader/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/lost leadership/i),
  ],
  /** A Swarm without a leader answers like this too, but so does one that is only slow. */
  swarmSilent: [
    wording(/DeadlineExceeded|deadline exceeded|code = (?:Unavailable|Canceled)/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
    wording(/raft: (?:failed to process|stopped)/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  swarmLocked: [
    wording(/swarm is encrypted and needs to be unlocked/i, V26, V28, V29_SOURCE),
    wording(/swarm certificates have expired/i, V26_SOURCE, V28_SOURCE, V29_SOURCE),
  ],
  unhealthyTask: [wording(/unhealthy container/, V26, V28, V29_SOURCE)],
} satisfies WordingTable;
