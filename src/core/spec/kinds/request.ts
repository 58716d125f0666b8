// The schemas of request files. Each describes one operation on data; the policy and signatures authorize it.
import { type Static, Type } from 'typebox';
import { documentHeader, Identifier, mapOf, Name, oneOf, Port, Service, strict } from './common.ts';

/** Only one format is allowed, UTC with whole seconds, so that a time in a signed file is unambiguous. */
export const Instant = Type.String({
  pattern: '^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z$',
  description: 'a time in UTC such as 2026-12-01T00:00:00Z',
});

/** Returns milliseconds since the epoch, or null for another format or an impossible date. */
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

const commonFields = {
  reason: Type.String({ minLength: 1, maxLength: 2_000, description: 'the reason for the request' }),
  notBefore: Type.Optional(Instant),
  expires: Instant,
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

export const Restore = Type.Object(
  {
    ...documentHeader('Restore'),
    stack: Name,
    target: Type.Optional(Name),
    archive: Archive,
    ...overrides,
    safety,
    // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the file format
    then: afterwards,
    ...commonFields,
  },
  { ...strict, title: 'Windlass Restore', description: 'Requests the restore of a stack from an archive.' },
);
export type Restore = Static<typeof Restore>;

export const Recover = Type.Object(
  {
    ...documentHeader('Recover'),
    stacks: Type.Array(Name, {
      minItems: 1,
      maxItems: 500,
      uniqueItems: true,
      description: 'the stacks of the group that are recovered',
    }),
    archive: Archive,
    rename: Type.Optional(mapOf(Name, Name, 'a map of stacks to the names under which they are recovered')),
    ports: Type.Optional(
      mapOf(Name, ports, 'a map of stack names in the archive to the ports that their services publish'),
    ),
    skipIntegration,
    images,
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
    stack: Name,
    target: Name,
    archive: Type.Optional(Archive),
    node: Type.Optional(Name),
    secrets,
    ...overrides,
    ...commonFields,
  },
  { ...strict, title: 'Windlass Clone', description: 'Requests a copy of a stack under another name.' },
);
export type Clone = Static<typeof Clone>;

export const Move = Type.Object(
  {
    ...documentHeader('Move'),
    stack: Name,
    target: Type.Optional(Name),
    node: Type.Optional(Name),
    archive: Type.Optional(Archive),
    ...overrides,
    ...commonFields,
  },
  { ...strict, title: 'Windlass Move', description: 'Requests the move of a stack to another node or name.' },
);
export type Move = Static<typeof Move>;

export const Purge = Type.Object(
  {
    ...documentHeader('Purge'),
    stack: Name,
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

export const REQUEST_KINDS = ['Restore', 'Recover', 'Clone', 'Move', 'Purge'] as const;
export type RequestKind = (typeof REQUEST_KINDS)[number];
export type Request = Restore | Recover | Clone | Move | Purge;
export type RequestOperation = Lowercase<RequestKind>;

export const getRequestOperation = (request: Request): RequestOperation =>
  request.kind.toLowerCase() as RequestOperation;

/**
 * Lists the stacks whose data or secrets the request reads, writes or renames, sorted. The policy must allow all of
 * them.
 */
export function listAffectedStacks(request: Request): readonly string[] {
  const touched = new Set<string>();
  if (request.kind === 'Recover') {
    for (const stack of request.stacks) touched.add(stack);
    for (const name of Object.values(request.rename ?? {})) touched.add(name);
  } else {
    touched.add(request.stack);
    if (request.kind !== 'Purge' && request.target !== undefined) touched.add(request.target);
  }
  return [...touched].sort();
}
