// Stack: one deployable unit: an instance of an app, or settings of the plain Compose project beside it.
import { type Static, Type } from 'typebox';
import { Version } from './app.ts';
import { actionDefinition, Hooks } from './hooks.ts';
import {
  Cron,
  Duration,
  head,
  Identifier,
  mapOf,
  Name,
  oneOf,
  Port,
  Service,
  strict,
  Timestamp,
  Window,
} from './scalar.ts';

/** What a stack may say and `fleet.yaml` may give as a default. */
export const settings = {
  node: Type.Optional(Name),
  runtime: Type.Optional(oneOf(['compose', 'swarm'], { description: '`compose` or `swarm`', default: 'compose' })),
  drift: Type.Optional(oneOf(['heal', 'warn', 'off'], { description: '`heal`, `warn` or `off`', default: 'heal' })),
  prune: Type.Optional(
    Type.Boolean({
      description: 'true or false: may its containers be removed when it leaves the fleet',
      default: true,
    }),
  ),
  adopt: Type.Optional(
    Type.Boolean({
      description: 'true or false: may a project of the same name that Windlass did not create be taken over',
      default: false,
    }),
  ),
  onFailure: Type.Optional(oneOf(['hold', 'rollback'], { description: '`hold` or `rollback`', default: 'hold' })),
  timeout: Type.Optional(Duration),
  windows: Type.Optional(Type.Array(Window, { description: 'windows in which changes may be made; none = always' })),
};

const Count = Type.Integer({ minimum: 1, maximum: 100_000, description: 'how many are kept' });

const VolumeGlob = Type.String({
  pattern: '^[^\\\\\\u0000-\\u001f]{1,200}$',
  description:
    'a glob of volumes (by their key in the Compose file), or of mounted folders as the Compose file writes them, such as ./data',
});

export const QUIESCE = ['stop', 'pause', 'none'] as const;

const PathGlob = Type.String({
  pattern: '^(?!/)(?!(?:.*/)?\\.\\.(?:/|$))[^\\\\\\u0000-\\u001f]{1,500}$',
  description: 'a glob below the root of the volume; `*` matches no slash, and a folder leaves with all that is in it',
});

export const BackupSettings = Type.Object(
  {
    quiesce: Type.Optional(
      mapOf(
        Service,
        oneOf(QUIESCE, { description: '`stop`, `pause` or `none`' }),
        'service → what is done with it while its data is read; a service that is not named is stopped when it mounts what is captured',
      ),
    ),
    volumes: Type.Optional(
      Type.Object(
        {
          include: Type.Optional(Type.Array(VolumeGlob, { minItems: 1, maxItems: 100 })),
          exclude: Type.Optional(Type.Array(VolumeGlob, { minItems: 1, maxItems: 100 })),
        },
        { ...strict, minProperties: 1, description: 'which volumes are captured; all when nothing is said' },
      ),
    ),
    exclude: Type.Optional(
      mapOf(
        VolumeGlob,
        Type.Array(PathGlob, { minItems: 1, maxItems: 100 }),
        'volume or mounted folder → what in it is not captured: caches, sockets, device nodes; the archive says so',
      ),
    ),
    schedule: Type.Optional(Cron),
    keep: Type.Optional(
      Type.Object(
        {
          last: Type.Optional(Count),
          daily: Type.Optional(Count),
          weekly: Type.Optional(Count),
          monthly: Type.Optional(Count),
        },
        { ...strict, minProperties: 1, description: 'how many archives are kept' },
      ),
    ),
    drill: Type.Optional(Type.Object({ schedule: Cron }, { ...strict, description: 'when a restore is rehearsed' })),
    restic: Type.Optional(
      Type.Array(VolumeGlob, {
        maxItems: 100,
        description: 'which volumes and folders lie in the restic repository of windlass.yaml; none = [], all = "**"',
      }),
    ),
  },
  { ...strict, description: 'what archives hold, when they are made and how many are kept' },
);

const FilePath = Type.String({
  pattern: '^[^\\\\\\u0000-\\u001f]{1,1000}$',
  description: "a file path with `/`, relative to the stack's folder",
});

const Profile = Type.String({
  pattern: '^(?:\\*|[A-Za-z0-9][A-Za-z0-9_.-]{0,254})$',
  description: 'the name of a Compose profile, or "*" for all',
});

export const Stack = Type.Object(
  {
    ...head('Stack'),
    name: Type.Optional(Name),
    description: Type.Optional(Type.String()),
    app: Type.Optional(Name),
    version: Type.Optional(Version),
    group: Type.Optional(Name),
    files: Type.Optional(
      Type.Array(FilePath, {
        minItems: 1,
        maxItems: 100,
        description: 'a list of Compose files, as for `docker compose -f`',
      }),
    ),
    profiles: Type.Optional(
      Type.Array(Profile, { maxItems: 100, description: 'a list of profiles, as for `docker compose --profile`' }),
    ),
    envFiles: Type.Optional(
      Type.Array(FilePath, {
        minItems: 1,
        maxItems: 100,
        description: 'a list of env files that replace `.env`, as for `docker compose --env-file`',
      }),
    ),
    dependsOn: Type.Optional(
      Type.Array(Name, { maxItems: 100, description: 'a list of stacks that are deployed before this one' }),
    ),
    vars: Type.Optional(mapOf(Identifier, Type.Unknown(), 'values of the variables of the app or Compose project')),
    integrate: Type.Optional(mapOf(Identifier, Name, 'plug → the stack that provides it')),
    ports: Type.Optional(mapOf(Service, Type.Array(Port), 'service → further published ports')),
    replicas: Type.Optional(
      mapOf(
        Service,
        Type.Integer({ minimum: 0, maximum: 10_000, description: 'a replica count' }),
        'service → replica count',
      ),
    ),
    ...settings,
    suspend: Type.Optional(
      Type.Object(
        { reason: Type.String({ minLength: 1, description: 'why' }), until: Type.Optional(Timestamp) },
        { ...strict, description: '`reason`, and `until` if it ends by itself' },
      ),
    ),
    backup: Type.Optional(BackupSettings),
    hooks: Type.Optional(Hooks),
  },
  {
    ...strict,
    $defs: actionDefinition,
    title: 'Windlass Stack',
    description: 'An instance of an app, or settings of the Compose project beside it.',
  },
);
export type Stack = Static<typeof Stack>;
