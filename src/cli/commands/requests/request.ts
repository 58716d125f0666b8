// `windlass request purge|restore|recover|clone|move|upgrade`: the commands that create requests, and their flags.
import { type Command, type Flag, verboseFlag } from '../../command.ts';
import { publishFlags } from '../../publish.ts';
import {
  buildCloneDocument,
  buildMoveDocument,
  buildPurgeDocument,
  buildRecoverDocument,
  buildRestoreDocument,
  buildUpgradeDocument,
} from './build-document.ts';
import { createRequest } from './create-request.ts';

const commonFlags: Readonly<Record<string, Flag>> = {
  reason: {
    type: 'string',
    value: 'TEXT',
    help: 'why the operation is needed; shown to every approver; optional on a terminal, or with --pr, --push or --wait',
  },
  pr: { type: 'boolean', help: "push a new branch from the remote's main branch, and open a pull request" },
  ...publishFlags,
  push: { type: 'boolean', help: 'push the request without a pull request' },
  approve: {
    type: 'boolean',
    help: 'also sign your own approval; default with --pr or --push if the policy needs no other',
  },
  'no-approve': { type: 'boolean', help: 'never sign your own approval' },
  'allow-unknown': { type: 'boolean', help: 'sign even if the stack or the full archive ID is not found' },
  'allow-blocked': { type: 'boolean', help: "sign even if this host's controller could not run the request now" },
  expires: {
    type: 'string',
    value: 'WHEN',
    help: "a duration or UTC time; default: 7d, or the policy's limit if shorter",
  },
  'not-before': { type: 'string', value: 'WHEN', help: 'the earliest time at which the request may run' },
  id: {
    type: 'string',
    value: 'ID',
    help: 'the request ID and file name; default: derived from operation, stack and date',
  },
  branch: { type: 'string', value: 'NAME', help: 'commit on this new branch instead of the current one' },
  verbose: verboseFlag("the request's file, the full digests, the signatures and every step"),
  yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' },
};

const wait: Flag = {
  type: 'boolean',
  help: "on the controller's host, publish the request on the main branch and wait for its result",
};
const archive: Flag = {
  type: 'string',
  value: 'ID|latest',
  help: "an ID from `windlass backups list`, or `latest` or the stack's name for its newest backup; default: choose from a list",
};
const target: Flag = { type: 'string', value: 'NAME', help: 'restore into this stack instead' };
const node: Flag = { type: 'string', value: 'NAME', help: 'the destination node' };
const skipIntegration: Flag = {
  type: 'string',
  multiple: true,
  value: 'PLUG',
  help: 'leave this plug unconnected; may be repeated',
};
const images: Flag = {
  type: 'string',
  value: 'archived|current',
  help: 'run the archived images, or those that are deployed or tagged now; default archived',
};
const safety: Flag = { type: 'string', value: 'archive|none', help: 'archive the live data first; default archive' };
const replay: Flag = {
  type: 'string',
  value: 'strict|skip-failed',
  help: "fail if a database's index or constraint cannot be built, or go on without it; default strict",
};
const noIsolation: Flag = {
  type: 'boolean',
  help: "let a copy keep its original's routing labels, shared networks and databases",
};
const restoreFlags: Readonly<Record<string, Flag>> = {
  'no-isolation': noIsolation,
  replay,
  safety,
  // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the request format
  then: {
    type: 'string',
    value: 'hold|follow-git',
    help: 'afterwards, hold the restored state or follow git again; default hold',
  },
};
const overrideFlags: Readonly<Record<string, Flag>> = {
  var: {
    type: 'string',
    multiple: true,
    value: 'NAME=VALUE',
    help: 'override a variable stored in the archive; may be repeated',
  },
  port: {
    type: 'string',
    multiple: true,
    value: 'SERVICE=PORT',
    help: 'override a published port: web=8443:443, or web=8443 to change only the host port; may be repeated',
  },
  integrate: {
    type: 'string',
    multiple: true,
    value: 'PLUG=STACK',
    help: 'connect a plug to this provider; may be repeated',
  },
  'skip-integration': skipIntegration,
  images,
};

export const purge: Command = {
  path: ['request', 'purge'],
  summary: "request the deletion of a stack's volumes",
  details:
    'Creates a signed commit and tag, which --pr or --push publishes. Once approved, the controller permanently deletes the volumes and their data.',
  usage: 'STACK --volumes all|NAME,… --reason TEXT',
  example: 'windlass request purge shop --volumes pgdata,uploads --reason "the shop is closed"',
  arity: [1, 1],
  flags: {
    volumes: { type: 'string', value: 'all|NAME,…', help: 'volume keys in the Compose file, or Docker volume names' },
    wait,
    ...commonFlags,
  },
  run: (context) => createRequest(context, buildPurgeDocument),
};

export const restore: Command = {
  path: ['request', 'restore'],
  summary: 'restore a stack from an archive, by a signed request',
  details:
    "On a terminal on the controller's host, it offers the archives and their parts, asks once, and then signs, pushes and follows the restore to its end. Elsewhere, or with --yes, it creates a signed commit and tag, which --pr, --push or --wait publishes. The controller restores the stack once the request is approved.",
  usage: 'STACK [--archive ID|latest] [--only NAME,…] [--pr|--push|--wait]',
  example: 'windlass request restore shop --archive latest --reason "undo the broken import" --pr',
  arity: [1, 1],
  flags: {
    archive,
    only: {
      type: 'string',
      multiple: true,
      value: 'NAME,…',
      help: "restore only these volumes, folders, or services' data; the rest and the deployed version stay",
    },
    hooks: {
      type: 'string',
      value: 'auto|cautious|run|skip',
      help: 'skip runs no hooks; the others need --only, whose default auto skips the actions for the parts that stay',
    },
    'keep-secret': {
      type: 'string',
      multiple: true,
      value: 'NAME',
      help: "keep today's value of this secret or host file; may be repeated",
    },
    'archived-secret': {
      type: 'string',
      multiple: true,
      value: 'NAME',
      help: 'let this secret go back, and no other that the review does not name; may be repeated',
    },
    target,
    node,
    ...overrideFlags,
    ...restoreFlags,
    wait,
    'no-push': { type: 'boolean', help: "only commit the request, also on a terminal on the controller's host" },
    ...commonFlags,
  },
  run: (context) => createRequest(context, buildRestoreDocument),
};

export const recover: Command = {
  path: ['request', 'recover'],
  summary: 'request the recovery of stacks from an archive',
  details:
    'Creates a signed commit and tag, which --pr or --push publishes. Accepts a group archive, or an archive for each stack.',
  usage: '--archive ID|latest --stacks NAME,… --reason TEXT',
  example: 'windlass request recover --archive 4be1c2d07a31 --stacks pg,sso --reason "the host burned down" --pr',
  arity: [0, 0],
  flags: {
    archive: {
      ...archive,
      value: 'ID,…|latest',
      help: 'IDs from `windlass backups list`, or `latest`; default: choose from a list',
    },
    stacks: { type: 'string', value: 'NAME,…', help: "the stacks to recover; '*@NODE' selects all of a node's" },
    node: { ...node, help: 'recover onto this node, and replace the copies on their old node' },
    from: {
      type: 'string',
      multiple: true,
      value: 'STACK=ORIGINAL:ID',
      help: 'recover a moved or cloned stack from this archive of its original; may be repeated',
    },
    hold: { type: 'string', value: 'NAME,…', help: 'keep these stacks at the restored version, whatever --then says' },
    'archived-secret': {
      type: 'string',
      multiple: true,
      value: 'STACK=KEY',
      help: 'give a secret that was rotated since the backup its archived value; may be repeated',
    },
    rename: {
      type: 'string',
      multiple: true,
      value: 'OLD=NEW',
      help: 'recover a stack under another name; may be repeated',
    },
    port: {
      type: 'string',
      multiple: true,
      value: 'STACK.SERVICE=PORT',
      help: 'override a published port, using the archived stack name: pg.db=5433:5432, or pg.db=5433 to change only the host port; may be repeated',
    },
    integrate: {
      type: 'string',
      multiple: true,
      value: 'STACK.PLUG=PROVIDER',
      help: 'connect a plug to this provider, using the archived stack name; may be repeated',
    },
    'skip-integration': skipIntegration,
    images,
    hooks: { type: 'string', value: 'skip', help: 'run no hooks of the recovered stacks' },
    ...restoreFlags,
    wait,
    ...commonFlags,
  },
  run: (context) => createRequest(context, buildRecoverDocument),
};

export const clone: Command = {
  path: ['request', 'clone'],
  summary: 'request a copy of a stack under another name or node',
  details:
    'Creates a signed commit and tag, which --pr or --push publishes. The controller copies the stack once the request is approved.',
  usage: 'STACK --target NAME|--node NAME --reason TEXT',
  example: 'windlass request clone shop --target shop-test --secrets mint --reason "try the upgrade"',
  arity: [1, 1],
  flags: {
    target: { ...target, help: 'the name of the copy' },
    archive: { ...archive, help: 'copy from this archive instead of the live data' },
    node,
    secrets: { type: 'string', value: 'copy|mint', help: 'copy the secrets or generate new ones; default mint' },
    ...overrideFlags,
    'no-isolation': noIsolation,
    replay,
    wait,
    ...commonFlags,
  },
  run: (context) => createRequest(context, buildCloneDocument),
};

export const move: Command = {
  path: ['request', 'move'],
  summary: 'request moving a stack to another name or node',
  details:
    'Creates a signed commit and tag, which --pr or --push publishes. The controller moves the stack once the request is approved.',
  usage: 'STACK --node NAME|--target NAME --reason TEXT',
  example: 'windlass request move shop --node edge-1 --reason "the old host is full"',
  arity: [1, 1],
  flags: {
    target: { ...target, help: "the stack's new name" },
    node,
    archive: { ...archive, help: 'use this archive instead of the live data' },
    leave: {
      type: 'string',
      multiple: true,
      value: 'NAME',
      help: 'leave this volume or path behind on purpose; may be repeated',
    },
    ...overrideFlags,
    wait,
    ...commonFlags,
  },
  run: (context) => createRequest(context, buildMoveDocument),
};

export const upgrade: Command = {
  path: ['request', 'upgrade'],
  summary: 'request a major upgrade of PostgreSQL',
  details:
    'Commit the new image first. Creates a signed commit and tag on the current branch, or with --pr or --push on top of the main branch. Once it is approved under the rule for restores, the controller dumps the database, replays it under the new version and deploys the stack.',
  usage: 'STACK --reason TEXT',
  example: 'windlass request upgrade shop --reason "PostgreSQL 18"',
  arity: [1, 1],
  flags: {
    service: { type: 'string', value: 'NAME', help: "the database; default: the stack's only PostgreSQL" },
    image: {
      type: 'string',
      value: 'IMAGE@DIGEST',
      help: "the new image; default: the one in git, with its digest on this machine's engine or in the registry",
    },
    mount: {
      type: 'string',
      multiple: true,
      value: 'SOURCE:PATH',
      help: 'the mount that gets the new files; default: the writable mounts in git',
    },
    safety,
    ...commonFlags,
  },
  run: (context) => createRequest(context, buildUpgradeDocument),
};
