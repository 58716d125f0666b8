// Chooses the commands that the help starts with, and groups all commands by task for `help --all` and the reference.

import type { Command } from './command.ts';

/** The help lists all other commands by name only, so that it fits on one screen. */
export const DAILY_COMMANDS: readonly string[] = [
  'get',
  'plan',
  'apply',
  'reconcile',
  'logs',
  'history',
  'rollback',
  'backup',
  'request restore',
  'approve',
  'doctor',
  'bootstrap',
];

const SECTIONS: Readonly<Record<string, readonly string[]>> = {
  'Set up': ['init', 'setup', 'validate', 'doctor'],
  Deploy: ['plan', 'diff', 'apply', 'rehearse', 'run', 'reconcile', 'rollback', 'prune'],
  Inspect: ['get', 'wait', 'history', 'events', 'logs', 'explain'],
  'Manage stacks and data': ['suspend', 'resume', 'stack', 'hooks', 'job', 'protect', 'backup', 'backups', 'vault'],
  'Recover a lost host': ['recovery-kit', 'bootstrap'],
  'Requests and trust': ['request', 'requests', 'approve', 'reject', 'withdraw', 'standby', 'trust'],
};
const OTHER_TITLE = 'More commands';

interface HelpSection {
  readonly title: string;
  readonly commands: readonly Command[];
}

const findTitle = ({ path: [name = ''] }: Command): string =>
  Object.entries(SECTIONS).find(([, names]) => names.includes(name))?.[0] ?? OTHER_TITLE;

export const groupByTask = (commands: readonly Command[]): readonly HelpSection[] =>
  [...Object.keys(SECTIONS), OTHER_TITLE].map((title) => ({
    title,
    commands: commands.filter((command) => findTitle(command) === title),
  }));
