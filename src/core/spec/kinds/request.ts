// The schemas of request files. Each describes one operation on data; the policy and signatures authorize it.
import { type Static, Type } from 'typebox';
import { formatStackId, getProjectName } from '../../state/stack-id.ts';
import { documentHeader, Identifier, mapOf, Name, oneOf, Port, Service, strict, TIMESTAMP_PATTERN } from './common.ts';

const TIMESTAMP = new RegExp(TIMESTAMP_PATTERN);

/** A time needs its zone, so that it means the same to every signer. */
const Instant = Type.String({
  pattern: TIMESTAMP_PATTERN,
  description:
    'a time with its zone, such as 2026-12-01T18:00:00Z, or a date, which means the start of that day in UTC',
});

/** Reads any spelling that a request file allows, rounded down to a second. Returns null for an impossible date. */
export function parseTimestamp(text: string): number | null {
  // `Date.parse` would turn 30 February into a day in March.
  if (!TIMESTAMP.test(text) || parseInstant(`${text.slice(0, 10)}T00:00:00Z`) === null) return null;
  const ms = Date.parse(text.toUpperCase().replace(' ', 'T'));
  return Number.isFinite(ms) ? parseInstant(formatInstant(ms)) : null;
}

/** Reads the form that commands write and statements need: UTC with whole seconds. Returns null for another format or an impossible date. */
export function parseInstant(text: string): number | null {
  if (!/^\d{4}-\d{2}-\d{2}T\d{2}:\d{2}:\d{2}Z$/.test(text)) return null;
  const ms = Date.parse(text);
  return Number.isFinite(ms) && formatInstant(ms) === text ? ms : null;
}

export const formatInstant = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;

const Archive = Type.String({
  pattern: '^[0-9a-f]{64}$',
  description: 'the full id of an archive, 64 lower-case hex digits; names, tags and short ids are not accepted',
});

/** A bare name is the stack on `local`, so that a signed request never comes to mean another stack. */
const StackId = Type.String({
  pattern: '^[a-z0-9][a-z0-9_-]{0,62}(?:@[a-z0-9][a-z0-9_-]{0,62})?$',
  description:
    'NAME for a stack on the local node, or NAME@NODE; names have lower-case letters, digits, `-` and `_`, are at most 63 long and start with a letter or digit',
});

const commonFields = {
  reason: Type.String({ minLength: 1, maxLength: 2_000, description: 'the reason for the request' }),
  notBefore: Type.Optional(Instant),
  expires: Instant,
  allowBlocked: Type.Optional(
    Type.Boolean({
      description: 'the request is meant to wait, so its pull request only warns if it cannot run yet',
      default: false,
    }),
  ),
  plan: Type.Optional(
    Type.String({
      pattern: '^(?:sha256:)?[0-9a-f]{64}$',
      description: 'the digest of the plan that approvers reviewed; the request runs only if its plan still matches',
    }),
  ),
};

const skipIntegration = Type.Optional(
  Type.Array(Identifier, { uniqueItems: true, maxItems: 200, description: 'plugs that are left unconnected' }),
);

const ports = mapOf(
  Service,
  Type.Array(Port),
  'a map of services to published ports; a single number changes only the host port',
);

const images = Type.Optional(
  oneOf(['archived', 'current'], {
    description:
      '`archived` runs the images that the archive recorded, `current` those that are deployed or tagged now',
    default: 'archived',
  }),
);

const overrides = {
  vars: Type.Optional(mapOf(Identifier, Type.Unknown(), 'variables that override those in the archive')),
  ports: Type.Optional(ports),
  integrate: Type.Optional(mapOf(Identifier, Name, 'a map of plugs to their provider stacks')),
  skipIntegration,
  images,
};

const replay = Type.Optional(
  oneOf(['strict', 'skip-failed'], {
    description:
      '`strict` fails if a database cannot be replayed whole, `skip-failed` goes past indexes, constraints and materialized views that cannot be built',
    default: 'strict',
  }),
);

const isolated = Type.Optional(
  Type.Boolean({
    description:
      '`true`, which the command writes, keeps a copy away from the routing, networks and databases of its original; `false` runs it as its files say. Without the key, only a stack that was isolated before stays so',
  }),
);

const safety = Type.Optional(
  oneOf(['archive', 'none'], {
    description: '`archive` backs up the live data first, `none` does not',
    default: 'archive',
  }),
);
/** The schema of the `then` key, which decides whether deploys resume after a restore. */
const afterwards = Type.Optional(
  oneOf(['hold', 'follow-git'], {
    description: '`hold` keeps the stack at the restored version, `follow-git` resumes deploys',
    default: 'hold',
  }),
);
const secrets = Type.Optional(
  oneOf(['copy', 'mint'], { description: '`copy` copies the secrets, `mint` generates new ones', default: 'mint' }),
);

const listOfNames = (description: string) =>
  Type.Optional(
    Type.Array(Type.String({ pattern: '^[^\\u0000-\\u001f]{1,4096}$' }), { maxItems: 10_000, description }),
  );

export const Restore = Type.Object(
  {
    ...documentHeader('Restore'),
    stack: StackId,
    target: Type.Optional(StackId),
    node: Type.Optional(Name),
    archive: Archive,
    only: Type.Optional(
      Type.Array(
        Type.String({
          pattern: '^[^\\u0000-\\u001f]{1,1000}$',
          description: 'a volume, a mounted folder such as ./data, or a service',
        }),
        {
          minItems: 1,
          maxItems: 200,
          uniqueItems: true,
          description:
            'the volumes, mounted folders or services whose data is restored; all other data and the deployed version stay',
        },
      ),
    ),
    hooks: Type.Optional(
      oneOf(['auto', 'cautious', 'run', 'skip'], {
        description:
          "`skip` runs none of the stack's hooks, and is the only value for a whole restore, which otherwise runs them. With `only`, `skip` is the default; `run` runs the restore hooks, and the update hooks if the archive is of another version; `auto`, which the command writes, skips the actions for the parts that stay, and `cautious` also the doubtful ones",
      }),
    ),
    stays: listOfNames(
      'with `only`: the parts that stay as they are; the request waits while it could change one of them',
    ),
    keepSecrets: listOfNames("the secrets and host files that keep today's value"),
    archivedSecrets: listOfNames(
      'the secrets and files that may get their archived value back; if it is set, the request waits while any other would',
    ),
    ...overrides,
    isolated,
    replay,
    safety,
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the file format
    then: afterwards,
    ...commonFields,
  },
  { ...strict, title: 'Windlass Restore', description: 'Requests the restore of a stack from an archive.' },
);
export type Restore = Static<typeof Restore>;

/** The keys that choose a version or a destination. A partial restore keeps both, so it takes none of them. */
export const WHOLE_RESTORE_KEYS = [
  'target',
  'node',
  'vars',
  'ports',
  'integrate',
  'skipIntegration',
  'images',
  'isolated',
  'keepSecrets',
  'archivedSecrets',
  'then',
] as const;

export const Recover = Type.Object(
  {
    ...documentHeader('Recover'),
    stacks: Type.Array(StackId, {
      minItems: 1,
      maxItems: 500,
      uniqueItems: true,
      description: 'the stacks of the group that are recovered',
    }),
    archive: Archive,
    moreArchives: Type.Optional(
      Type.Array(Archive, {
        minItems: 1,
        maxItems: 500,
        uniqueItems: true,
        description: 'further archives, for the stacks that `archive` does not hold',
      }),
    ),
    node: Type.Optional(Name),
    from: Type.Optional(
      mapOf(
        StackId,
        Type.Object({ stack: StackId, archive: Archive }, strict),
        'a map of stacks to the archive of another stack that holds their data, as after a move or a clone',
      ),
    ),
    hold: Type.Optional(
      Type.Array(StackId, {
        minItems: 1,
        maxItems: 500,
        uniqueItems: true,
        description: 'the stacks that stay at the restored version, whatever `then` says',
      }),
    ),
    archivedSecrets: Type.Optional(
      mapOf(
        StackId,
        Type.Array(Type.String({ pattern: '^[^\\u0000-\\u001f]{1,1000}$' }), { minItems: 1, maxItems: 200 }),
        'a map of stacks to the secrets that get their archived value back, although they were rotated since',
      ),
    ),
    rename: Type.Optional(mapOf(StackId, StackId, 'a map of stacks to the names under which they are recovered')),
    ports: Type.Optional(
      mapOf(StackId, ports, 'a map of stack names in the archive to the ports that their services publish'),
    ),
    integrate: Type.Optional(
      mapOf(
        StackId,
        mapOf(Identifier, StackId, 'a map of plugs to their provider stacks'),
        'a map of stacks to the plugs that get another provider, such as one that an earlier recovery has renamed',
      ),
    ),
    hooks: Type.Optional(
      oneOf(['skip'], { description: '`skip` runs none of the restore and recover hooks of the recovered stacks' }),
    ),
    skipIntegration,
    images,
    isolated,
    replay,
    safety,
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the file format
    then: afterwards,
    ...commonFields,
  },
  {
    ...strict,
    title: 'Windlass Recover',
    description: 'Requests the restore of the stacks of a group archive, in dependency order.',
  },
);
export type Recover = Static<typeof Recover>;

export const Clone = Type.Object(
  {
    ...documentHeader('Clone'),
    stack: StackId,
    target: StackId,
    archive: Type.Optional(Archive),
    node: Type.Optional(Name),
    secrets,
    ...overrides,
    isolated,
    replay,
    ...commonFields,
  },
  {
    ...strict,
    title: 'Windlass Clone',
    description: 'Requests a copy of a stack under another name or on another node.',
  },
);
export type Clone = Static<typeof Clone>;

export const Move = Type.Object(
  {
    ...documentHeader('Move'),
    stack: StackId,
    target: Type.Optional(StackId),
    node: Type.Optional(Name),
    archive: Type.Optional(Archive),
    leave: Type.Optional(
      Type.Array(Type.String({ pattern: '^[^\\u0000-\\u001f]{1,1000}$' }), {
        minItems: 1,
        maxItems: 200,
        uniqueItems: true,
        description:
          'the data that is left behind on purpose: a volume or path as in `backup.volumes`, or NAME/GLOB for a glob of `backup.exclude`',
      }),
    ),
    ...overrides,
    ...commonFields,
  },
  { ...strict, title: 'Windlass Move', description: 'Requests the move of a stack to another node or name.' },
);
export type Move = Static<typeof Move>;

export const Purge = Type.Object(
  {
    ...documentHeader('Purge'),
    stack: StackId,
    volumes: Type.Union(
      [
        Type.Literal('all'),
        Type.Array(
          Type.String({ pattern: '^[A-Za-z0-9][A-Za-z0-9_.-]{0,254}$', description: 'the name of a volume' }),
          {
            minItems: 1,
            maxItems: 500,
            uniqueItems: true,
          },
        ),
      ],
      { description: '`all`, or a list of names of volumes' },
    ),
    ...commonFields,
  },
  { ...strict, title: 'Windlass Purge', description: 'Requests the removal of volumes and their data.' },
);
export type Purge = Static<typeof Purge>;

export const Upgrade = Type.Object(
  {
    ...documentHeader('Upgrade'),
    stack: StackId,
    service: Service,
    image: Type.String({
      pattern: '^[A-Za-z0-9][A-Za-z0-9_.:/-]{0,400}@sha256:[0-9a-f]{64}$',
      description: 'the image in git, followed by `@sha256:` and its digest in the registry, or its ID if it has none',
    }),
    mounts: Type.Array(
      Type.String({
        pattern: '^[^\\u0000-\\u001f]{1,1000}:/[^\\u0000-\\u001f]{0,1000}$',
        description: 'a mount as VOLUME:PATH or FOLDER:PATH',
      }),
      {
        minItems: 1,
        maxItems: 200,
        uniqueItems: true,
        description: 'the mounts of the new server; its data directory must be in one of them',
      },
    ),
    safety,
    ...commonFields,
  },
  {
    ...strict,
    title: 'Windlass Upgrade',
    description: 'Requests the upgrade of a PostgreSQL database to the major version in git.',
  },
);
export type Upgrade = Static<typeof Upgrade>;

export const REQUEST_KINDS = ['Restore', 'Recover', 'Clone', 'Move', 'Purge', 'Upgrade'] as const;
export type RequestKind = (typeof REQUEST_KINDS)[number];
export type Request = Restore | Recover | Clone | Move | Purge | Upgrade;
export type RequestOperation = Lowercase<RequestKind>;

export const getRequestOperation = (request: Request): RequestOperation =>
  request.kind.toLowerCase() as RequestOperation;

/**
 * Returns the operation whose policy rule applies. An upgrade replaces data as a restore does, so the same people
 * decide.
 */
export function getRuledOperation(request: Request): Exclude<RequestOperation, 'upgrade'> {
  const operation = getRequestOperation(request);
  return operation === 'upgrade' ? 'restore' : operation;
}

/** Whether the request works on the stack's live data, and so has neither an archive nor a target. */
export const isInPlaceRequest = (request: Request): request is Purge | Upgrade =>
  request.kind === 'Purge' || request.kind === 'Upgrade';

const placeOnNode = (stack: string, node: string | undefined): string =>
  node === undefined ? stack : formatStackId(getProjectName(stack), node);

/** Returns the ID of the stack that a restore, clone or move writes. */
export const getRequestTarget = ({ stack, target, node }: Pick<Move, 'stack' | 'target' | 'node'>): string =>
  placeOnNode(target ?? stack, node);

/** Returns the ID under which one of the request's stacks is recovered. */
export const getRecoverTarget = ({ rename = {}, node }: Pick<Recover, 'rename' | 'node'>, stack: string): string =>
  placeOnNode(Object.hasOwn(rename, stack) ? rename[stack]! : stack, node);

/**
 * Lists the stacks that are recovered onto another node under their own name. Each recovered stack takes the place of
 * the listed stack on the old node.
 */
export function listReplacedStacks(request: Pick<Recover, 'stacks' | 'rename' | 'node'>): readonly string[] {
  return request.stacks.filter((stack) => {
    const target = getRecoverTarget(request, stack);
    return target !== stack && getProjectName(target) === getProjectName(stack);
  });
}

export const getRecoverAftermath = ({ then, hold }: Pick<Recover, 'then' | 'hold'>, stack: string): Recover['then'] =>
  hold?.includes(stack) ? 'hold' : then;

const listOrigins = (request: Request) => (request.kind === 'Recover' ? Object.values(request.from ?? {}) : []);

export const listRequestArchives = (request: Request): readonly string[] => [
  ...new Set([
    ...(isInPlaceRequest(request) || request.archive === undefined ? [] : [request.archive]),
    ...(request.kind === 'Recover' ? (request.moreArchives ?? []) : []),
    ...listOrigins(request).map(({ archive }) => archive),
  ]),
];

/** Returns the name that one of the request's stacks has in its archive. */
export const getArchivedName = ({ from = {} }: Pick<Recover, 'from'>, stack: string): string =>
  from[stack]?.stack ?? stack;

export const listRequestSources = (request: Request): readonly string[] =>
  request.kind === 'Recover' ? request.stacks : [request.stack];

/** Lists the stacks that the request creates or restores from an archive. */
export function listRequestTargets(request: Request): readonly string[] {
  if (request.kind === 'Recover') return request.stacks.map((stack) => getRecoverTarget(request, stack));
  return isInPlaceRequest(request) ? [] : [getRequestTarget(request)];
}

/**
 * Lists the stacks whose data or secrets the request reads, writes or renames, sorted. The policy must allow all of
 * them.
 */
export const listAffectedStacks = (request: Request): readonly string[] =>
  [
    ...new Set([
      ...listRequestSources(request),
      ...listOrigins(request).map(({ stack }) => stack),
      ...listRequestTargets(request),
    ]),
  ].sort();
