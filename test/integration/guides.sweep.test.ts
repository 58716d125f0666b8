// Follows getting started and the guides on the real engine, and checks that each command prints what its page shows.
// guides/steps.ts says which code blocks count, and guides/terminal.ts what is replaced in them.

import { beforeAll, describe, expect, it } from 'vitest';
import { bySuite, sweep } from '../sweep.ts';
import { ensurePostgresImages } from './app-images/postgres-images.ts';
import { performStep } from './guides/perform-step.ts';
import { findDifference, readSteps } from './guides/steps.ts';
import { Terminal } from './guides/terminal.ts';

const TRIAL = 'getting-started.md#Create a trial repository';
const NOTES = 'guides/back-up.md#Deploy a stack with data';
const POLICY = ['guides/restore.md#Create a policy', 'guides/restore.md#Give the controller the anchor'];
const RESTORE = ['Request the restore', 'Let the controller run it', 'Check the result', 'Follow git again'].map(
  (heading) => `guides/restore.md#${heading}`,
);
const TEAM = [
  'Give everyone a key and a clone',
  'Create the policy',
  'Give the controller the anchor',
  'Add the second person',
].map((heading) => `guides/restore-as-a-team.md#${heading}`);
/** release/two-stacks-guide.test.ts follows the last section. */
const BAD_RELEASE = [
  'Set the scene',
  'Read the alert',
  'Roll back',
  'Restore the data',
  'Push the fix',
  'Check the result',
  'Roll back automatically next time',
].map((heading) => `guides/when-a-release-goes-wrong.md#${heading}`);
const BACKUP = 'guides/back-up.md#Take a backup';

/** Each guide, after the pages or sections that it asks for. The longest come first. */
const PATHS: readonly (readonly string[])[] = [
  [TRIAL, 'guides/back-up.md', 'guides/copy-backups-off-site.md', ...POLICY, ...RESTORE],
  [TRIAL, ...POLICY, 'guides/restore.md#After a failed restore'],
  [TRIAL, NOTES, BACKUP, 'guides/restore-as-a-team.md'],
  [TRIAL, NOTES, ...TEAM, 'guides/sign-with-plain-git.md'],
  [TRIAL, ...POLICY, 'guides/upgrade-postgresql.md'],
  [TRIAL, 'guides/get-one-record-back.md'],
  [TRIAL, 'guides/back-up-a-database.md'],
  [TRIAL, 'guides/protect-all-stacks.md'],
  [TRIAL, NOTES, 'guides/handle-data-left-behind.md'],
  [TRIAL, ...POLICY, ...BAD_RELEASE],
  [TRIAL, ...POLICY, 'guides/remove-a-stack.md'],
  [TRIAL, 'guides/update-without-downtime.md'],
  ['getting-started.md'],
  [TRIAL, 'guides/run-a-migration.md'],
  [TRIAL, 'guides/keep-secrets.md'],
  [TRIAL, 'guides/run-a-job.md'],
  [TRIAL, 'guides/deploy-from-an-apps-repository.md'],
  [TRIAL, 'guides/find-out-why-not-ready.md'],
];

const SAMPLE = /getting-started|restore\.md#Follow git again/;
/** These guides need no settle time in which a service could crash or a database could start. */
const QUICK = /failed restore|as-a-team|left-behind|remove-a-stack|keep-secrets|run-a-job|apps-repository/;

describe('a reader can follow', () => {
  // No guide of the sample runs PostgreSQL.
  beforeAll(bySuite({ ci: () => {}, release: () => ensurePostgresImages() }), 900_000);

  // The sample's guides mostly wait for their deploys to settle. Those with databases would starve each other of CPU.
  const options = { concurrent: bySuite({ ci: true, release: false }) };
  const guides = PATHS.map(
    (path) => [[...path.slice(0, -1).filter((page) => !page.includes('#')), path.at(-1)].join(', '), path] as const,
  );
  const rows = sweep(guides, ([, path]) => SAMPLE.test(path.at(-1)!));
  it.for(rows)('%s', options, async ([, path], { onTestFinished }) => {
    const terminal = new Terminal(QUICK.test(path.at(-1)!) ? { settle: '2s' } : {});
    onTestFinished(() => terminal.close());
    for (const step of path.flatMap(readSteps)) await performStep(terminal, step);
  });
});

describe('the comparison with a transcript', () => {
  const output = 'revision main@41a241b\nweb  started in 1.5s\n1 deployed\n';

  it('accepts other hashes, durations and column widths, and omitted text', () => {
    expect(findDifference('revision main@0c0ffee\nweb started in 12s\n1 dep…', output)).toBeUndefined();
    expect(findDifference('…\n1 deployed', output)).toBeUndefined();
  });

  it('rejects other words, other counts, another order and lines that are not shown', () => {
    expect(findDifference('…\nweb stopped in 1.5s', output)).toBe('missing: web stopped in DURATION');
    expect(findDifference('…\n2 deployed', output)).toBe('missing: 2 deployed');
    expect(findDifference('1 deployed\n…\nrevision main@41a241b', output)).toBe('missing: revision main@HASH');
    expect(findDifference('1 deployed', output)).toBe('more lines than shown');
  });
});
