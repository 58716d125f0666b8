// The schema of stack.yaml, which instantiates an app or configures a plain Compose project.

import { type Static, Type } from 'typebox';
import { DATABASE_KINDS } from '../../databases/recipes.ts';
import { Version } from './app.ts';
import {
  Cron,
  Duration,
  documentHeader,
  Identifier,
  mapOf,
  Name,
  oneOf,
  Port,
  Service,
  strict,
  Timeout,
  Timestamp,
  Window,
  ZonedCron,
} from './common.ts';
import { actionDefinition, Hooks } from './hooks.ts';

export const StackReference = Type.String({
  pattern: '^[a-z0-9][a-z0-9_-]{0,62}(?:@[a-z0-9][a-z0-9_-]{0,62})?$',
  description: 'the name of a stack, or NAME@NODE',
});

/** The stack settings for which fleet.yaml can provide defaults. */
export const stackSettingFields = {
  node: Type.Optional(Name),
  nodes: Type.Optional(
    Type.Array(Name, {
      minItems: 1,
      maxItems: 100,
      uniqueItems: true,
      description: 'a list of nodes that each run a copy of the stack, in the order of deployment',
    }),
  ),
  runtime: Type.Optional(oneOf(['compose', 'swarm'], { description: '`compose` or `swarm`', default: 'compose' })),
  drift: Type.Optional(oneOf(['heal', 'warn', 'off'], { description: '`heal`, `warn` or `off`', default: 'heal' })),
  healStoppedAfter: Type.Optional(Duration),
  prune: Type.Optional(
    Type.Boolean({
      description: 'true or false: whether to remove the containers when the stack is deleted from git',
      default: true,
    }),
  ),
  adopt: Type.Optional(
    Type.Boolean({
      description:
        'true or false: whether to take over an existing project of the same name that Windlass did not create',
      default: false,
    }),
  ),
  onFailure: Type.Optional(
    oneOf(['hold', 'rollback', 'rollback-if-safe'], {
      description: '`hold`, `rollback` or `rollback-if-safe`',
      default: 'hold',
    }),
  ),
  onDataLeft: Type.Optional(oneOf(['refuse', 'warn', 'allow'], { description: '`refuse`, `warn` or `allow`' })),
  safeUpdates: Type.Optional(
    Type.Union([Type.Boolean(), Type.Literal('when-possible')], {
      description:
        'true, false or `when-possible`: whether to rehearse each update, and to back up before it; `when-possible` goes on after an inconclusive rehearsal; as a default, it applies to the stacks that have backups',
      default: false,
    }),
  ),
  firstBackupAfter: Type.Optional(Duration),
  oneShotAttempts: Type.Optional(
    Type.Integer({
      minimum: 1,
      maximum: 1_000,
      description:
        'the number of times that a failing one-shot service, pre hook or start-first update runs per revision before the stack stalls, and that a paused Swarm update is continued; unless it is set, a migration that has run and failed in an update is not repeated',
      default: 3,
    }),
  ),
  imageUpdates: Type.Optional(
    Type.Object(
      {
        schedule: Type.Union([Type.String({ minLength: 1, maxLength: 200 }), ZonedCron], {
          description:
            'a cron expression in UTC such as "0 4 * * *", a map of `cron` and `timezone`, or `never` to override a default',
        }),
        mode: Type.Optional(
          oneOf(['deploy', 'notify'], {
            description: '`deploy` a new image, or only `notify` and leave it to `windlass apply`',
            default: 'deploy',
          }),
        ),
      },
      { ...strict, description: 'when the controller checks the registry for tags that point to a new image' },
    ),
  ),
  timeout: Type.Optional(Duration),
  windows: Type.Optional(
    Type.Array(Window, {
      description:
        'when changes may be deployed; `allow` windows replace those of the fleet and the controller, and `deny` windows add up',
    }),
  ),
};

const Count = Type.Integer({ minimum: 1, maximum: 100_000, description: 'the number of archives to keep' });

const VolumeGlob = Type.String({
  pattern: '^[^\\\\\\u0000-\\u001f]{1,200}$',
  description: 'a glob of volume keys or bind mount sources as written in the Compose file, such as ./data',
});

export const QUIESCE = ['stop', 'pause', 'none'] as const;

export const AutoQuiesce = Type.Literal('auto', {
  description:
    '`auto`: a backup stops a service only if its data changes while it is copied, or if it may save data on exit, which a stop finds out about once a month',
});

const QuiesceByService = Type.Unsafe<Record<string, (typeof QUIESCE)[number] | 'auto'>>({
  type: 'object',
  propertyNames: Type.String({
    pattern: '^(?!__proto__$)(?:[A-Za-z0-9._-]{1,255}|\\*)$',
    description: 'the name of a service, or `*` for the unlisted ones',
  }),
  properties: { '*': AutoQuiesce },
  additionalProperties: oneOf([...QUIESCE, 'auto'], { description: '`stop`, `pause`, `none` or `auto`' }),
  description: 'a map of services to how they are quiesced',
});

const PathGlob = Type.String({
  pattern: '^(?!/)(?!(?:.*/)?\\.\\.(?:/|$))[^\\\\\\u0000-\\u001f]{1,500}$',
  description:
    'a glob relative to the volume root; `*` does not match `/`, and a matching folder is excluded with its contents',
});

export const HostPath = Type.String({
  pattern: '^(?:/(?!\\.\\.?(?:/|$))[^/*?\\u0000-\\u001f]+)+/?$',
  maxLength: 1000,
  description: 'an absolute path other than `/`, without wildcards, `.` or `..`',
});

const kindNames = DATABASE_KINDS.map((kind) => `\`${kind}\``);
const DatabaseKind = oneOf(DATABASE_KINDS, {
  description: `${kindNames.slice(0, -1).join(', ')} or ${kindNames.at(-1)}`,
});

export const Databases = mapOf(
  Service,
  Type.Union(
    [
      DatabaseKind,
      Type.Object(
        {
          kind: oneOf(['postgres'], { description: '`postgres`, the only kind that has options' }),
          upgrade: Type.Optional(
            oneOf(['request', 'image'], {
              description:
                '`request` holds a new major version until it is requested, `image` leaves the upgrade to the image',
              default: 'request',
            }),
          ),
        },
        strict,
      ),
    ],
    { description: '`postgres`, `mariadb`, `mysql`, or `{ kind: postgres, upgrade: image }`' },
  ),
  'a map of services to their kind of database server; backups dump them while they run',
);

const AskedPath = Type.String({
  pattern: '^/(?!/)[^?#\\\\\\u0000-\\u001f\\u007f]{0,199}$',
  description: 'a path such as /health, without a query',
});

const Ask = mapOf(
  Service,
  Type.Union(
    [
      Type.Boolean(),
      Type.Object(
        {
          paths: Type.Optional(
            Type.Array(AskedPath, {
              minItems: 1,
              maxItems: 10,
              uniqueItems: true,
              description: 'a list of the paths to ask for; default: /, and a health path if / proves nothing',
            }),
          ),
          host: Type.Optional(
            Type.String({
              pattern: '^[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}(?::[0-9]{1,5})?$',
              description:
                'a host name such as blog.example.com, with an optional port; default: the first name in the labels, variables and mounted files of the stack that gets a working answer',
            }),
          ),
          wait: Type.Optional({
            ...Timeout,
            description: 'a duration above zero such as "5m": how long the service may take to answer after its start',
          }),
        },
        strict,
      ),
    ],
    { description: 'false to send the service no requests, or a map of `paths`, `host` and `wait`' },
  ),
  'a map of services to how rehearsals, drills and gated updates ask them for a page',
);

const JobNames = Type.Array(Name, { minItems: 1, maxItems: 100, uniqueItems: true, description: 'names of jobs' });

const scheduleOrNever = (work: string, purpose: string) =>
  Type.Union([Cron, ZonedCron, Type.Literal('never')], {
    description: `when to ${work}: a cron expression in UTC, a map of \`cron\` and \`timezone\`, or \`never\` ${purpose}`,
  });

export const BackupSettings = Type.Object(
  {
    dump: Type.Optional({ ...JobNames, description: 'jobs that write dumps, run in pre_backup, in this order' }),
    restore: Type.Optional({ ...JobNames, description: 'jobs that rebuild data from its dumps, in this order' }),
    quiesce: Type.Optional(
      Type.Union([AutoQuiesce, QuiesceByService], {
        description:
          '`auto`, which stops a service only if its data changes while it is copied or it may save data on exit, or a map of services to how they are quiesced during a backup; an unlisted service is stopped if it can write backed-up data',
      }),
    ),
    acceptWriters: Type.Optional(
      Type.Array(Type.String({ pattern: '^[A-Za-z0-9._*-]{1,255}$', description: 'the name of a container' }), {
        maxItems: 100,
        description:
          'the containers outside the stack that may change its data during a backup, by their names without the number or task ID, such as shop-worker; `*` is a wildcard',
      }),
    ),
    volumes: Type.Optional(
      Type.Object(
        {
          include: Type.Optional(Type.Array(VolumeGlob, { minItems: 1, maxItems: 100 })),
          exclude: Type.Optional(Type.Array(VolumeGlob, { minItems: 1, maxItems: 100 })),
        },
        { ...strict, minProperties: 1, description: 'the volumes to back up; default: all' },
      ),
    ),
    exclude: Type.Optional(
      mapOf(
        VolumeGlob,
        Type.Array(PathGlob, { minItems: 1, maxItems: 100 }),
        'a map of volumes or mounted folders to the paths to exclude, such as caches, sockets and device nodes; the archive records them',
      ),
    ),
    hostPaths: Type.Optional(
      Type.Array(HostPath, {
        maxItems: 100,
        description:
          'the host folders and files whose mounts are backed up and restored; `archives.hostRoots` of windlass.yaml must allow them',
      }),
    ),
    externalVolumes: Type.Optional(
      Type.Array(Type.String({ pattern: '^[A-Za-z0-9._-]{1,255}$', description: 'a volume key' }), {
        maxItems: 100,
        description: 'the external volumes that are backed up and restored, by their key in the Compose file',
      }),
    ),
    schedule: Type.Optional(scheduleOrNever('back up', 'to opt out of backups and of the warnings about them')),
    keep: Type.Optional(
      Type.Object(
        {
          last: Type.Optional(Count),
          hourly: Type.Optional(Count),
          daily: Type.Optional(Count),
          weekly: Type.Optional(Count),
          monthly: Type.Optional(Count),
        },
        { ...strict, minProperties: 1, description: 'the retention policy for archives' },
      ),
    ),
    drill: Type.Optional(
      Type.Object(
        { schedule: scheduleOrNever('drill', 'to override a default') },
        { ...strict, description: 'the schedule of restore drills' },
      ),
    ),
    bulk: Type.Optional(
      Type.Array(VolumeGlob, {
        maxItems: 100,
        description:
          'the volumes and folders that hold many uploads, or folders in them such as `html/data`; they are backed up in full, but a rehearsal runs without their files, and a drill checks a sample; databases are always copied',
      }),
    ),
    reuse: Type.Optional(
      Type.Boolean({
        description:
          'true or false: whether a backup may skip reading data that is unchanged since the last one; default: true unless the archive store is remote',
      }),
    ),
    restic: Type.Optional(
      Type.Array(VolumeGlob, {
        maxItems: 100,
        description:
          'the volumes and folders to back up with restic, which reads and stores only what has changed; use [] for none and ["**"] for all',
      }),
    ),
  },
  { ...strict, description: 'the contents, schedule and retention of backups' },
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
    ...documentHeader('Stack'),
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
      Type.Array(StackReference, { maxItems: 100, description: 'a list of stacks that are deployed before this one' }),
    ),
    vars: Type.Optional(mapOf(Identifier, Type.Unknown(), 'values of the variables of the app or Compose project')),
    integrate: Type.Optional(mapOf(Identifier, StackReference, 'a map of plugs to their provider stacks')),
    ports: Type.Optional(mapOf(Service, Type.Array(Port), 'a map of services to additional published ports')),
    replicas: Type.Optional(
      mapOf(
        Service,
        Type.Integer({ minimum: 0, maximum: 10_000, description: 'a replica count' }),
        'a map of services to replica counts',
      ),
    ),
    ...stackSettingFields,
    suspend: Type.Optional(
      Type.Object(
        {
          reason: Type.String({ minLength: 1, description: 'the reason for suspending the stack' }),
          until: Type.Optional(Timestamp),
        },
        { ...strict, description: 'a map with `reason` and an optional end time in `until`' },
      ),
    ),
    databases: Type.Optional(Databases),
    ask: Type.Optional(Ask),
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
