// The wordings of Docker Compose itself. Those that it passes on from the engine are in ../docker-wordings.ts.
import { type WordingTable, wording } from '../wording.ts';

const V2 = 'Compose 2.40.3';
const V2_SOURCE = 'Compose 2.40.3 (source)';
const V5_SOURCE = 'Compose 5.5.0 (source)';
const V5 = 'Compose 5.5.1';

export const COMPOSE_WORDINGS = {
  foreignNetwork: [wording(/network (?<network>\S+) was found but has incorrect label/i, V2_SOURCE)],
  volumeChanged: [
    wording(/volume "?(?<volume>[^\s"]+)"? exists but doesn't match configuration/i, V2_SOURCE, V5_SOURCE),
  ],
  /** Compose advises this for a volume or network with the project's label that the file does not have. */
  removalAdvice: [wording(/remove it manually if it is no longer needed/, V5)],
  unhealthy: [wording(/container (?<container>\S+) is unhealthy/i, V2, V5)],
  exited: [wording(/container (?<container>\S+) exited \((?<exitCode>\d+)\)/i, V2, V5)],
  oneShotFailed: [wording(/service "(?<service>[^"]+)" didn't complete successfully: exit (?<exitCode>\d+)/i, V2, V5)],
  preStartFailed: [wording(/service "([^"]+)" pre_start\[\d+\] exited with code/, V5_SOURCE)],
  engineTooOld: [wording(/feature require docker engine v\d/i, V2_SOURCE)],
  fromEngine: [wording(/Error response from daemon/i)],
  /** The line of a build that names its failure. */
  buildFailed: [wording(/^(?:failed to|error|The command)/i, V2, V5)],
  unsetVariable: [wording(/The \\?"(\w+)\\?" variable is not set/, V2_SOURCE)],
  requiredVariable: [wording(/required variable/, V2, V5)],
  /** Compose cannot print a build with the path of an SSH key as JSON. */
  sshKeyAsJson: [wording(/types\.SSHKey/)],
  noFile: [wording(/no such file|file .* not found/)],
  noEnvFile: [wording(/env file (.+?) not found/, V2, V5), wording(/find env file/, V2_SOURCE)],
  /** Compose goes on to quote the line of the env file. The first group is the part that may be shown. */
  quotedEnvLine: [
    wording(/(unexpected character|unterminated quoted value|key cannot contain).*/is, V2, V5),
    wording(/(invalid template).*/is, V2_SOURCE),
    wording(/(no variable name|invalid utf8|variable(?= '.*contains whitespace)).*/is),
  ],
  /** The groups are the file and the line. */
  unreadableEnvFile: [wording(/failed to (?:read|load) (.+?): (?:line (\d+):|invalid template)/i, V2, V5)],
  unknownKey: [wording(/additional propert/i, V2, V5)],
  /** The groups are the path of the parent and the key. */
  unknownKeyAt: [
    wording(
      /(?:^|[\s:'])((?:services|networks|volumes|configs|secrets)(?:[.[][^\s.[\]:']+\]?)*)? additional propert(?:y|ies) '([^']+)'/,
      V2,
      V5,
    ),
  ],
  undefinedReference: [
    wording(/service "([^"]+)" (?:refers to|depends on) undefined (volume|network|config|secret|service)/, V2, V5),
  ],
  aboutService: [wording(/service "([^"]+)"/, V2, V5)],
  dependencyCycle: [wording(/dependency cycle detected: (\S+) ->/, V2, V5)],
  extendsCycle: [wording(/circular reference:\s+(\S+) in /i, V2, V5)],
  includeCycle: [wording(/include cycle detected/, V2_SOURCE)],
  invalidPort: [wording(/invalid (?:host|container)port: (\S+)/i, V2, V5)],
  aboutKey: [
    wording(/(?:^|[\s'"])((?:services|networks|volumes|configs|secrets)(?:\.[\w-]+|\[[\w-]+\])+)/, V2, V5),
    wording(/^(?:[^:]*: )?(services|networks|volumes|configs|secrets) must be /),
  ],
} satisfies WordingTable;
