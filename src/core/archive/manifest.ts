// Encodes and parses archive manifests: canonical JSON whose SHA-256 is the archive ID. Input is untrusted.

import { type Static, type TSchema, Type } from 'typebox';
import { DATABASE_KINDS } from '../databases/recipes.ts';
import { Fault, getErrorMessage } from '../fault.ts';
import { mapOf, oneOf, Port, strict } from '../spec/kinds/common.ts';
import { QUIESCE } from '../spec/kinds/stack.ts';
import { BOOTS } from '../spec/restore-boot.ts';
import { canonicalBytes, MAX_DEPTH, measureJsonDepth, sha256Hex } from './canonical-json.ts';
import { CAVEAT_KINDS, MAX_CAVEAT_LENGTH, MAX_CAVEATS } from './caveats.ts';
import { COVERAGE_STATUSES, MOUNT_TYPES } from './coverage.ts';
import type { PayloadRecord, ResticLocation } from './payload.ts';
import { UPDATE_REASONS } from './reason.ts';
import { checkArchivePath } from './safe-path.ts';
import { findSchemaError } from './schema-check.ts';

export const ARCHIVE_FORMAT = 'windlass-archive';
const GROUP_FORMAT = 'windlass-group';
/**
 * The version of every new manifest of a stack or group. Version 2 adds restic payloads, 3 adds `requestedPorts`, 4 adds `mounts` and more kinds
 * of payload, 5 adds packed files, 6 adds `contentBytes` and `killed`, and 7 adds dumps, `bootServices` and `ownerBase`.
 * Version 8 adds the format `restic`, the repositories inside a store, `heldStill` and `keptChanging`. Version 9
 * adds `caveats`, 10 adds `unfinishedDeploy`, `orderMs` and `only`, 11 adds `hostnames`, and 12 adds `reason`.
 */
export const MANIFEST_VERSION = 12;
/** Real manifests stay far below this limit, because file contents are stored as separate blobs. */
export const MAX_MANIFEST_BYTES = 16 * 1024 * 1024;

const Digest = Type.String({ pattern: '^[0-9a-f]{64}$' });
const Bytes = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const Id = Type.Integer({ minimum: 0, maximum: 0xffffffff });
const Mode = Type.String({ pattern: '^[0-7]{3,5}$' });
const AtMs = Type.Integer({ minimum: 0, maximum: 8_640_000_000_000_000 });
const Name = Type.String({ pattern: '^[a-z0-9][a-z0-9_-]{0,62}$' });
/** `NAME` on the local node, and `NAME@NODE` on any other. */
const StackId = Type.String({ pattern: '^[a-z0-9][a-z0-9_-]{0,62}(?:@(?!local$)[a-z0-9][a-z0-9_-]{0,62})?$' });
const RepositoryName = Type.String({ pattern: '^[a-z0-9][a-z0-9._-]{0,127}$' });
const Service = Type.String({ pattern: '^[A-Za-z0-9._-]{1,255}$' });
const Line = Type.String({ maxLength: 4_096, pattern: '^[^\\u0000-\\u001f]*$' });
const Path = Type.String({ minLength: 1, maxLength: 4_096, pattern: '^[^\\u0000]*$' });
const Text = Type.String({ maxLength: 4_096 });
const orNull = <T extends TSchema>(schema: T) => Type.Union([schema, Type.Null()]);

const Blob = Type.Object({ digest: Digest, sizeBytes: Bytes }, strict);
export type BlobRef = Static<typeof Blob>;

/** A small file that is stored uncompressed. The blob holds its content, or the target if it is a symlink. */
const FileRecord = Type.Object({ path: Path, mode: oneOf(['100644', '100755', '120000']), blob: Blob }, strict);
export type FileRecord = Static<typeof FileRecord>;

/** Files from git that are kept in tar files instead of a blob each. The manifest does not list their paths. */
const PackedFiles = Type.Object(
  {
    count: Type.Integer({ minimum: 1, maximum: 200_000 }),
    /** Identifies the paths, modes and git IDs, so that a backup of the same files can reuse the packs. */
    listingDigest: Digest,
    packs: Type.Array(Blob, { minItems: 1, maxItems: 100_000 }),
  },
  strict,
);
export type PackedFiles = Static<typeof PackedFiles>;

const Payload = Type.Object(
  {
    kind: oneOf(['volume', 'bind', 'file', 'host', 'anonymous', 'dump']),
    name: Path,
    file: Type.Optional(Type.String({ pattern: '^(?!\\.\\.?$)[^/\\u0000]{1,255}$' })),
    anonymous: Type.Optional(Type.Object({ service: Service, target: Path }, strict)),
    undeclared: Type.Optional(Type.Literal(true)),
    exclude: Type.Optional(Type.Array(Type.String(), { maxItems: 100_000 })),
    rebuilt: Type.Optional(Type.Object({ paths: Type.Array(Text, { maxItems: 10_000 }), sizeBytes: Bytes }, strict)),
    live: Type.Optional(
      Type.Object({ services: Type.Array(Service, { maxItems: 10_000 }), changedFiles: Count }, strict),
    ),
    killed: Type.Optional(Type.Array(Service, { maxItems: 10_000 })),
    heldStill: Type.Optional(Type.Literal(true)),
    keptChanging: Type.Optional(Type.Array(Text, { maxItems: 100 })),
    format: oneOf(['tar+zstd', 'raw+zstd', 'tar', 'raw', 'restic']),
    plainDigest: Digest,
    plainBytes: Bytes,
    contentBytes: Type.Optional(Bytes),
    blob: Blob,
    restic: Type.Optional(
      Type.Object(
        {
          repository: Digest,
          snapshot: Digest,
          tree: Digest,
          node: Type.Optional(RepositoryName),
          external: Type.Optional(Type.Literal(true)),
        },
        strict,
      ),
    ),
    entries: Type.Object({ count: Count, digest: Digest }, strict),
    root: orNull(Type.Object({ uid: Id, gid: Id, mode: Mode }, strict)),
    ownerBase: Type.Optional(Type.Object({ uid: Id, gid: Id }, strict)),
    way: oneOf(['host-path', 'helper-container', 'engine-api', 'memory']),
    notCaptured: Type.Array(Text),
  },
  strict,
);

/** A database server. Its dump is the payload of kind `dump` that is named after the service. */
const DatabaseRecord = Type.Object(
  {
    service: Service,
    kind: oneOf(DATABASE_KINDS),
    version: Line,
    /** The path in the container. */
    dataDirectory: Path,
    /**
     * The database accounts whose password came from the container's environment. Replaying the dump sets that password
     * for them again.
     */
    logins: Type.Array(Name, { maxItems: 100 }),
    /** The settings files of the data directory, as JSON. */
    settings: Type.Object(
      { digest: Digest, sizeBytes: Type.Integer({ minimum: 0, maximum: 64 * 1024 * 1024 }) },
      strict,
    ),
    /** The number of rows in each table, counted in the dump itself. */
    tables: Type.Array(Type.Object({ name: Text, rows: Count }, strict)),
  },
  strict,
);
export type DatabaseRecord = Static<typeof DatabaseRecord>;

const Mount = Type.Object(
  {
    service: Service,
    target: Path,
    type: oneOf(MOUNT_TYPES),
    source: Path,
    status: oneOf(COVERAGE_STATUSES),
    reason: Line,
    detail: Type.String(),
    help: Type.Optional(Type.String()),
  },
  strict,
);

const CaveatText = Type.String({ maxLength: MAX_CAVEAT_LENGTH });
const Caveat = Type.Object(
  { service: Service, kind: oneOf(CAVEAT_KINDS), message: CaveatText, cure: CaveatText },
  strict,
);

const Var = Type.Union([
  Type.Object({ kind: Type.Literal('plain'), value: Type.Unknown() }, strict),
  /** The value is in the age-encrypted vault blob under this scope and key. A manifest never contains a secret. */
  Type.Object({ kind: Type.Literal('secret'), scope: Line, key: Line }, strict),
  /** A reference to an external secret, which a restore resolves again. */
  Type.Object({ kind: Type.Literal('ref'), ref: Line }, strict),
]);
export type ManifestVar = Static<typeof Var>;

/** The fields that every manifest must have. */
const requiredFields = {
  format: Type.Literal(ARCHIVE_FORMAT),
  version: Type.Integer({ minimum: 1, maximum: MANIFEST_VERSION }),
  madeAtMs: AtMs,
  stack: StackId,
  payloads: Type.Array(Payload, { maxItems: 100_000 }),
  purpose: oneOf(['backup', 'safety']),
  /** The Compose project name. */
  project: Name,
  group: orNull(Name),
  node: Line,
  runtime: oneOf(['compose', 'swarm']),
  revision: orNull(Type.Object({ source: Line, ref: Line, commit: Line }, strict)),
  /** The stack's own document with the fleet's defaults applied. */
  spec: mapOf({ type: 'string' }, Type.Unknown(), 'the resolved stack'),
  /** The source of the Compose model: an ordered list of project files, or the template of a packaged app. */
  layout: Type.Union([
    Type.Object(
      {
        kind: Type.Literal('compose'),
        directory: Text,
        files: Type.Array(Path, { maxItems: 1_000 }),
        profiles: Type.Array(Line, { maxItems: 1_000 }),
      },
      strict,
    ),
    Type.Object({ kind: Type.Literal('app') }, strict),
  ]),
  app: orNull(
    Type.Object(
      {
        name: Name,
        version: Line,
        /** The app's location in the catalog, so that the restored stack can still be upgraded. */
        catalog: orNull(Type.Object({ origin: oneOf(['fleet', 'bundled']), directory: Path }, strict)),
        /** Every file in the app's directory. */
        source: Type.Array(FileRecord, { maxItems: 100_000 }),
        /** Takes the place of `source` if the app has many files. */
        packedSource: Type.Optional(PackedFiles),
      },
      strict,
    ),
  ),
  vars: mapOf({ type: 'string' }, Var, 'variables of the app'),
  ports: mapOf(Service, Type.Array(Line, { maxItems: 10_000 }), 'additional published ports, by service'),
  replicas: mapOf(Service, Count, 'replica counts, by service'),
  integrate: mapOf(
    { type: 'string' },
    Type.Object({ provider: StackId, app: orNull(Name) }, strict),
    'the provider stack and its app, by plug',
  ),
  /** Project files from git, by their path in the project folder. */
  files: Type.Array(FileRecord, { maxItems: 100_000 }),
  images: Type.Array(
    Type.Object({ service: Service, reference: Line, digest: orNull(Line), imageId: orNull(Line) }, strict),
    { maxItems: 10_000 },
  ),
  volumes: Type.Array(
    Type.Object(
      {
        /** The volume's key in the Compose file. */
        key: Line,
        /** The Docker volume name. */
        name: Line,
        external: Type.Boolean(),
        driver: Line,
        driverOpts: mapOf({ type: 'string' }, Text, 'volume driver options'),
        labels: mapOf({ type: 'string' }, Text, 'labels'),
        /** The name of the payload that holds the volume's data, or null if the volume was not backed up. */
        payload: orNull(Path),
      },
      strict,
    ),
    { maxItems: 10_000 },
  ),
  /** The volume ownership declared with `:perm:uid:gid`. */
  owners: Type.Array(Type.Object({ volume: Line, mode: Text, uid: Id, gid: Id }, strict), { maxItems: 10_000 }),
  vault: Type.Object(
    {
      keys: Type.Array(Type.Object({ scope: Line, key: Line }, strict), { maxItems: 100_000 }),
      /** The values of `keys`, encrypted with age to `recipients`. Null if there are no keys. */
      sealed: orNull(Blob),
      recipients: Type.Array(Line, { maxItems: 1_000 }),
    },
    strict,
  ),
  boot: Type.Object({ kind: oneOf(BOOTS), why: Line }, strict),
  /** Jobs that rebuild data from its dumps, in this order. */
  restoreJobs: Type.Array(Name, { maxItems: 100 }),
  quiesced: Type.Array(Type.Object({ service: Service, how: oneOf(QUIESCE) }, strict), { maxItems: 10_000 }),
  /** Describes each part of the stack's state that the archive does not include. */
  notCaptured: Type.Array(Text, { maxItems: 100_000 }),
  engine: Type.Object({ version: Line, apiVersion: Line, composeVersion: Line }, strict),
  /** The Windlass version that created the archive. */
  windlass: Line,
};

const optionalFields = {
  /** Takes the place of `madeAtMs` in the order of archives, if an earlier archive has a later date. */
  orderMs: Type.Optional(Count),
  /**
   * The one-shots that failed in a rollback without stopping it, because they refuse the archived data. They may fail
   * in a restore too.
   */
  failedOneShots: Type.Optional(Type.Array(Service, { maxItems: 10_000 })),
  /**
   * The deploy that had begun to change the stack and had not succeeded, so that the data may be newer than the archived
   * version. `oneShots` are the services that had run to completion in the archived version.
   */
  unfinishedDeploy: Type.Optional(
    Type.Object({ revision: Line, oneShots: Type.Array(Service, { maxItems: 10_000 }) }, strict),
  ),
  /** Set in a backup before an update, so that any controller can give it the retention of such backups. */
  reason: Type.Optional(oneOf(UPDATE_REASONS)),
  /** Set in the safety archive of a partial restore, which holds only the volumes and folders with these names. */
  only: Type.Optional(Type.Array(Path, { maxItems: 10_000 })),
  databases: Type.Optional(Type.Array(DatabaseRecord, { maxItems: 10_000 })),
  /**
   * The services that a restore starts, with their dependencies, in order to replay the dumps. If this is set, that
   * first boot rebuilds no volume that lacks a payload.
   */
  bootServices: Type.Optional(Type.Array(Service, { minItems: 1, maxItems: 10_000 })),
  /** The project files that `files` does not list. */
  packedFiles: Type.Optional(PackedFiles),
  /** How the backup treated each writable mount. */
  mounts: Type.Optional(Type.Array(Mount, { maxItems: 100_000 })),
  /** The keys of the external volumes that the stack, being a copy of another stack, had replaced with its own. */
  privateVolumes: Type.Optional(Type.Array(Line, { maxItems: 10_000 })),
  /** The host paths that the stack, being a copy of another stack, had replaced with folders of its own. */
  privatePaths: Type.Optional(Type.Array(Path, { maxItems: 10_000 })),
  dataCreatedAt: Type.Optional(
    mapOf({ type: 'string' }, Line, 'when the volume or folder of each payload was created, by `KIND NAME`'),
  ),
  /** Where the volumes of a Swarm stack were. */
  swarm: Type.Optional(
    Type.Object(
      {
        nodes: mapOf({ type: 'string' }, Line, 'the host name of the Swarm node, by volume key'),
        /** `constraints` is null if a restore had replaced those in the stack's files. */
        services: Type.Array(
          Type.Object(
            {
              name: Service,
              volumes: Type.Array(Line, { maxItems: 10_000 }),
              constraints: orNull(Type.Array(Line, { maxItems: 1_000 })),
            },
            strict,
          ),
          { maxItems: 10_000 },
        ),
      },
      strict,
    ),
  ),
  /** What a restore cannot bring back by itself. */
  caveats: Type.Optional(Type.Array(Caveat, { minItems: 1, maxItems: MAX_CAVEATS })),
  hostnames: Type.Optional(
    mapOf(
      Service,
      Type.String({ pattern: '^[0-9a-f]{12}$' }),
      'the generated host names that the data lies under, by service',
    ),
  ),
  /** The archive that was last restored into the stack. */
  restoredFrom: Type.Optional(Digest),
  requestedPorts: Type.Optional(
    mapOf(
      Service,
      Type.Array(Port, { maxItems: 10_000 }),
      'the ports that a request published instead of the declared ones, by service',
    ),
  ),
};

const Manifest = Type.Object({ ...requiredFields, ...optionalFields }, strict);
export type Manifest = Readonly<Omit<Static<typeof Manifest>, 'payloads'>> & {
  readonly payloads: readonly PayloadRecord[];
};

/** A backup of the controller describes no stack, so its manifest leaves out these fields. */
const CONTROLLER_FIELDS: Omit<Manifest, 'format' | 'version' | 'madeAtMs' | 'stack' | 'spec' | 'payloads' | 'files'> = {
  purpose: 'backup',
  project: 'controller',
  group: null,
  node: 'local',
  runtime: 'compose',
  revision: null,
  layout: { kind: 'app' },
  app: null,
  vars: {},
  ports: {},
  replicas: {},
  integrate: {},
  images: [],
  volumes: [],
  owners: [],
  vault: { keys: [], sealed: null, recipients: [] },
  boot: { kind: 'single', why: '' },
  restoreJobs: [],
  quiesced: [],
  notCaptured: [],
  engine: { version: '', apiVersion: '', composeVersion: '' },
  windlass: '',
};

const Edge = Type.Object({ consumer: StackId, plug: Line, provider: StackId }, strict);
const Group = Type.Object(
  {
    format: Type.Literal(GROUP_FORMAT),
    version: Type.Integer({ minimum: 1, maximum: MANIFEST_VERSION }),
    madeAtMs: AtMs,
    orderMs: optionalFields.orderMs,
    group: Name,
    /** The archive ID of each stack in the group. */
    members: Type.Array(Type.Object({ stack: StackId, archive: Digest }, strict), { minItems: 1, maxItems: 10_000 }),
    /** The integrations between stacks. A provider may be outside the group. */
    edges: Type.Array(Edge, { maxItems: 100_000 }),
    windlass: Line,
  },
  strict,
);
export type GroupManifest = Readonly<Static<typeof Group>>;

/** The build compiles validators for these schemas in advance. */
export const MANIFEST_SCHEMAS = { Manifest, GroupManifest: Group };
type SchemaName = keyof typeof MANIFEST_SCHEMAS;

const findShapeError = (name: SchemaName, value: unknown): string | null =>
  findSchemaError(name, MANIFEST_SCHEMAS[name], value);

export interface ParsedArchive {
  readonly kind: 'archive';
  readonly id: string;
  readonly manifest: Manifest;
}

export interface ParsedGroup {
  readonly kind: 'group';
  readonly id: string;
  readonly manifest: GroupManifest;
}

export interface EncodedManifest {
  /** The SHA-256 of `bytes` in hex. Requests refer to an archive by this ID. */
  readonly id: string;
  readonly bytes: Uint8Array;
}

export const computeArchiveId = (bytes: Uint8Array): string => sha256Hex(bytes);

/** Throws a plain Error if the manifest is invalid, because that is a bug in Windlass. */
export function encodeManifest(manifest: Manifest): EncodedManifest {
  return encode(manifest, 'Manifest', findArchiveError);
}

export function encodeGroup(manifest: GroupManifest): EncodedManifest {
  return encode(manifest, 'GroupManifest', findGroupError);
}

function encode<T>(manifest: T, schema: SchemaName, findError: (manifest: T) => string | null): EncodedManifest {
  const error = findShapeError(schema, manifest) ?? findError(manifest);
  if (error !== null) throw new Error(`cannot encode an invalid manifest: ${error}`);
  const bytes = canonicalBytes(manifest);
  if (bytes.length > MAX_MANIFEST_BYTES) throw new Error(`the manifest is too large: ${bytes.length} bytes`);
  return { id: computeArchiveId(bytes), bytes };
}

/**
 * Parses a stack or group manifest. Throws ARCHIVE_INVALID if it is malformed, ARCHIVE_TOO_NEW if its version is
 * unsupported, and ARCHIVE_HOSTILE if it is unsafe or inconsistent.
 */
export function readManifest(bytes: Uint8Array): ParsedArchive | ParsedGroup {
  const stored = parseCanonicalJson(bytes);
  const { format, version, stack } = stored as { format?: unknown; version?: unknown; stack?: unknown };
  const value = stack === 'controller' ? { ...CONTROLLER_FIELDS, ...stored } : stored;
  if (format !== ARCHIVE_FORMAT && format !== GROUP_FORMAT)
    throw new Fault('ARCHIVE_INVALID', 'not a Windlass archive manifest: unknown `format`');
  if (typeof version === 'number' && Number.isSafeInteger(version) && version > MANIFEST_VERSION)
    throw new Fault(
      'ARCHIVE_TOO_NEW',
      `the archive has format version ${version}, but this Windlass supports only versions up to ${MANIFEST_VERSION}`,
    );
  const id = computeArchiveId(bytes);
  const error = findShapeError(format === GROUP_FORMAT ? 'GroupManifest' : 'Manifest', value);
  if (error !== null)
    throw new Fault('ARCHIVE_INVALID', `the manifest is malformed: ${error}`, { data: { archive: id } });
  if (format === GROUP_FORMAT) {
    const manifest = value as GroupManifest;
    throwIfHostile(findGroupError(manifest), id);
    return { kind: 'group', id, manifest };
  }
  const manifest = value as Manifest;
  throwIfHostile(findArchiveError(manifest), id);
  return { kind: 'archive', id, manifest };
}

function throwIfHostile(error: string | null, archive: string): void {
  if (error !== null) throw new Fault('ARCHIVE_HOSTILE', `the manifest ${error}`, { data: { archive } });
}

function parseCanonicalJson(bytes: Uint8Array): object {
  if (bytes.length > MAX_MANIFEST_BYTES)
    throw new Fault(
      'ARCHIVE_INVALID',
      `the manifest is too large: ${bytes.length} bytes (limit: ${MAX_MANIFEST_BYTES})`,
    );
  let value: unknown;
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    if (measureJsonDepth(text) > MAX_DEPTH) throw new Error('nested too deep');
    value = JSON.parse(text);
    // Duplicate keys or alternative encodings would let two parsers read different content from one archive ID.
    if (!Buffer.from(canonicalBytes(value)).equals(bytes)) throw new Error('not in canonical form');
  } catch (error) {
    throw new Fault('ARCHIVE_INVALID', `the manifest is not canonical JSON: ${getErrorMessage(error).slice(0, 200)}`);
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new Fault('ARCHIVE_INVALID', 'not a Windlass archive manifest: expected a JSON object');
  return value;
}

/** Returns the distinct blobs that a manifest references, sorted by digest. */
export function listManifestBlobs(parsed: ParsedArchive | ParsedGroup): readonly BlobRef[] {
  if (parsed.kind === 'group') return [];
  const byDigest = new Map(listBlobRefs(parsed.manifest).map((blob) => [blob.digest, blob]));
  return [...byDigest.values()].sort((a, b) => (a.digest < b.digest ? -1 : 1));
}

/** Returns the blob's restic snapshot, or null if the blob must be in the archive store itself. */
export function findResticLocation(parsed: ParsedArchive | ParsedGroup, digest: string): ResticLocation | null {
  if (parsed.kind === 'group') return null;
  const { payloads } = parsed.manifest;
  if (listFileBlobs(parsed.manifest).some((blob) => blob.digest === digest)) return null;
  const matching = payloads.filter(({ blob }) => blob.digest === digest);
  return matching.every(({ restic }) => restic !== undefined) ? (matching[0]?.restic ?? null) : null;
}

const listBlobRefs = (manifest: Manifest): readonly BlobRef[] => [
  ...manifest.payloads.map((payload) => payload.blob),
  ...listFileBlobs(manifest),
];

const listPacks = ({ packedFiles, app }: Manifest): readonly BlobRef[] => [
  ...(packedFiles?.packs ?? []),
  ...(app?.packedSource?.packs ?? []),
];

/** Lists the blobs other than payloads. */
const listFileBlobs = (manifest: Manifest): readonly BlobRef[] => [
  ...listPacks(manifest),
  ...(manifest.databases ?? []).map(({ settings }) => settings),
  ...manifest.files.map((file) => file.blob),
  ...(manifest.app?.source ?? []).map((file) => file.blob),
  ...(manifest.vault.sealed === null ? [] : [manifest.vault.sealed]),
];

/** Checks the consistency rules that the schema cannot express. */
function findArchiveError(manifest: Manifest): string | null {
  return (
    findBlobError(manifest) ??
    findPartError(manifest) ??
    manifest.payloads.map(findPayloadError).find(Boolean) ??
    findReferenceError(manifest) ??
    findDumpError(manifest) ??
    findProjectError(manifest)
  );
}

function findBlobError(manifest: Manifest): string | null {
  for (const [digest, blobs] of Map.groupBy(listBlobRefs(manifest), (blob) => blob.digest))
    if (blobs.some(({ sizeBytes }) => sizeBytes !== blobs[0]?.sizeBytes)) return `lists two sizes for blob ${digest}`;
  return manifest.vault.keys.length > 0 && !manifest.vault.sealed ? 'lists vault keys without their values' : null;
}

const findPartError = ({ only, purpose }: Manifest): string | null =>
  only && purpose !== 'safety' ? 'holds only a part of its stack, which its purpose does not allow' : null;

function findPayloadError(payload: PayloadRecord): string | null {
  const { kind, format, blob, plainDigest, plainBytes, restic } = payload;
  const name = JSON.stringify(payload.name);
  if (!hasSafeName(payload)) return `has a payload with an unsafe path: ${name}`;
  const isOneFile = (kind === 'file' || kind === 'host') && payload.entries.count === 2;
  if (payload.file !== undefined && !isOneFile) return `has a payload that is not a single file: ${name}`;
  const isPlain = format === 'tar' || format === 'raw';
  if (isPlain && (blob.digest !== plainDigest || blob.sizeBytes !== plainBytes))
    return `has an uncompressed payload that does not match its blob: ${name}`;
  const isTree = kind !== 'dump' && restic?.node && blob.digest === restic.tree && plainDigest === restic.tree;
  if (format === 'restic') return isTree ? null : `has a payload that does not match its restic snapshot: ${name}`;
  return restic && !isPlain ? `has a compressed payload in a restic repository: ${name}` : null;
}

function findReferenceError({ payloads, volumes }: Manifest): string | null {
  const byName = Map.groupBy(payloads, ({ kind, name }) => `${kind} ${name}`);
  for (const [, second] of byName.values()) if (second) return `lists payload ${JSON.stringify(second.name)} twice`;
  const lacking = volumes.find(({ payload }) => payload !== null && !byName.has(`volume ${payload}`));
  if (lacking) return `references a missing payload for volume ${JSON.stringify(lacking.key)}`;
  const referenced = new Set(volumes.map(({ payload }) => payload));
  const stray = payloads.find(({ kind, name }) => kind === 'volume' && !referenced.has(name));
  return stray ? `has payload ${JSON.stringify(stray.name)} for an unlisted volume` : null;
}

function findProjectError({ files, app, layout }: Manifest): string | null {
  const unsafe = layout.kind === 'compose' && layout.files.find((path) => checkArchivePath(path) !== null);
  if (unsafe) return `has an unsafe path: ${JSON.stringify(unsafe)}`;
  return findFileError(files) ?? findFileError(app?.source ?? []);
}

/** Dumps and databases must match, because an empty data directory must never be restored without its dump. */
function findDumpError({ payloads, databases = [], bootServices, boot }: Manifest): string | null {
  const dumps = payloads.flatMap(({ kind, name }) => (kind === 'dump' ? name : []));
  const services = databases.map(({ service }) => service);
  if (JSON.stringify(dumps) !== JSON.stringify(services)) return 'has dumps that do not match its databases';
  if (dumps.length === 0 && !bootServices && payloads.every(({ rebuilt }) => !rebuilt)) return null;
  const isReplayed = boot.kind === 'double' && bootServices && dumps.every((name) => bootServices.includes(name));
  return isReplayed ? null : 'has dumps that its first boot would not replay';
}

function hasSafeName({ kind, name, anonymous }: PayloadRecord): boolean {
  if (kind === 'volume') return true;
  if (kind === 'anonymous') return anonymous?.target.startsWith('/') === true;
  if (kind === 'host') return /^(?:\/(?!\.\.?(?:\/|$))[^/]+)+$/.test(name);
  // `.` is the project folder itself.
  return name === '.' || checkArchivePath(name) === null;
}

/** Checks that the paths are safe and form a tree. */
export function findFileError(files: readonly { readonly path: string }[]): string | null {
  const paths = new Set<string>();
  for (const { path } of files) {
    // Accept only normalized paths, so that a file cannot appear under two names.
    const isNormalized = path.isWellFormed() && !/(?:^|\/)\.?(?:\/|$)/.test(path);
    if (!isNormalized || checkArchivePath(path) !== null) return `has an unsafe path: ${JSON.stringify(path)}`;
    if (paths.has(path)) return `lists file ${JSON.stringify(path)} twice`;
    paths.add(path);
  }
  for (const path of paths)
    for (let slash = path.indexOf('/'); slash >= 0; slash = path.indexOf('/', slash + 1))
      if (paths.has(path.slice(0, slash))) return `has a file whose parent is also a file: ${JSON.stringify(path)}`;
  return null;
}

function findGroupError(manifest: GroupManifest): string | null {
  const stacks = new Set<string>();
  const archives = new Set<string>();
  for (const { stack, archive } of manifest.members) {
    if (stacks.has(stack)) return `lists stack ${stack} twice`;
    if (archives.has(archive)) return `lists archive ${archive} twice`;
    stacks.add(stack);
    archives.add(archive);
  }
  for (const { consumer } of manifest.edges)
    if (!stacks.has(consumer)) return `lists an integration of stack ${consumer}, which is not a member of the group`;
  return null;
}
