// The schema of fleet.yaml: stack discovery, defaults, variables, nodes and groups for the whole repository.
import { type Static, Type } from 'typebox';
import { documentHeader, Glob, Identifier, mapOf, Name, Plain, scheduleOf, strict } from './common.ts';
import { AutoQuiesce, BackupSettings, stackSettingFields } from './stack.ts';

const FleetNode = Type.Object(
  {
    folders: Type.Optional(
      Type.Array(Glob, { maxItems: 100, description: 'globs of the folders whose stacks run on this node' }),
    ),
    vars: Type.Optional(mapOf(Identifier, Plain, "variables for the node's stacks; they win over the fleet's `vars`")),
  },
  { ...strict, description: 'a map with `folders` or `vars`; the address of a node belongs in windlass.yaml' },
);

const BackupDefaults = Type.Object(
  {
    schedule: scheduleOf('back up'),
    quiesce: Type.Optional(AutoQuiesce),
    restic: BackupSettings.properties.restic,
    keep: BackupSettings.properties.keep,
    drill: BackupSettings.properties.drill,
  },
  { ...strict, description: 'the backups of each stack that has data and no `backup.schedule` of its own' },
);

export const Fleet = Type.Object(
  {
    ...documentHeader('Fleet'),
    name: Type.Optional(Name),
    description: Type.Optional(Type.String()),
    discover: Type.Optional(
      Type.Array(Glob, {
        maxItems: 100,
        description: 'globs of the folders to search for Compose projects; `.` is the root and a leading `!` excludes',
        default: ['.', '*/', 'stacks/*/', 'services/*/', 'apps/*/'],
      }),
    ),
    leftOut: Type.Optional(
      Type.Array(
        Type.String({
          pattern: '^[^/]',
          maxLength: 4096,
          description: 'a path or glob relative to the repository root, without a leading `/`',
        }),
        {
          maxItems: 10_000,
          description:
            'paths or globs of the Compose files, documents and folders that are unused on purpose, and so get no warning',
        },
      ),
    ),
    defaults: Type.Optional(
      Type.Object(
        { ...stackSettingFields, backup: Type.Optional(BackupDefaults) },
        { ...strict, description: 'default settings, which each stack can override' },
      ),
    ),
    vars: Type.Optional(mapOf(Identifier, Plain, "variables for all stacks; a stack's own `vars` win")),
    nodeFolders: Type.Optional(
      Type.Array(Glob, {
        maxItems: 100,
        description: 'globs of the folders that are named after the node that runs their stacks, such as `hosts/*/`',
      }),
    ),
    nodes: Type.Optional(mapOf(Name, FleetNode, 'a map of nodes to their folders and variables')),
    groups: Type.Optional(
      mapOf(
        Name,
        Type.Array(Type.String({ minLength: 1, maxLength: 200 })),
        'a map of groups to the names or globs of their stacks',
      ),
    ),
  },
  { ...strict, title: 'Windlass Fleet', description: 'The settings for all stacks of a repository (fleet.yaml).' },
);
export type Fleet = Static<typeof Fleet>;
