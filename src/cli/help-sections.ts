// Groups the commands by task, for the top-level help and the command reference.

/** A top-level command name, or several related ones that share a line. */
export type HelpRow = string | { readonly names: readonly string[]; readonly summary: string };

export interface HelpSection {
  readonly title: string;
  readonly rows: readonly HelpRow[];
}

/** The help lists all other commands by name only, so that it fits on one screen. */
export const HELP_SECTIONS: readonly HelpSection[] = [
  {
    title: 'Set up',
    rows: [
      { names: ['init', 'setup'], summary: 'declare the projects here, then run them as a service' },
      'validate',
      'doctor',
    ],
  },
  {
    title: 'Deploy',
    rows: [
      { names: ['plan', 'diff'], summary: 'show what a deploy would change, or one stack in detail' },
      { names: ['apply', 'rehearse'], summary: 'deploy the latest commit, or try it on a copy of the data' },
      { names: ['run', 'reconcile'], summary: 'run the controller, or let it fetch and reconcile now' },
      { names: ['rollback', 'prune'], summary: 'go back to an earlier revision, or remove deleted stacks' },
    ],
  },
  {
    title: 'Inspect',
    rows: [
      'get',
      'wait',
      { names: ['history', 'events'], summary: 'list past runs, or stack events' },
      'logs',
      'explain',
    ],
  },
  {
    title: 'Manage stacks and data',
    rows: [
      { names: ['suspend', 'resume'], summary: 'pause or resume deploys and drift repair' },
      { names: ['stack'], summary: 'start, stop, restart, scale or test a stack; cancel or exec' },
      { names: ['hooks', 'job'], summary: 'run hooks and jobs, and read their logs' },
      'protect',
      { names: ['backup', 'backups'], summary: 'back up stacks; list, open, verify, copy and prune archives' },
      { names: ['request restore'], summary: "restore a stack's data from a backup" },
      { names: ['vault'], summary: 'store, read, export and import secrets' },
    ],
  },
  {
    title: 'Requests and trust',
    rows: [
      { names: ['request'], summary: 'request a restore, recovery, clone, move, upgrade or purge' },
      'requests',
      { names: ['approve', 'reject'], summary: 'sign your decision on a request' },
      { names: ['trust'], summary: 'manage the trust policy and verify signatures' },
    ],
  },
];

const listRowNames = (row: HelpRow): readonly string[] => (typeof row === 'string' ? [row] : row.names);

export const isInSection = (section: HelpSection, name: string): boolean =>
  section.rows.some((row) => listRowNames(row).includes(name));
