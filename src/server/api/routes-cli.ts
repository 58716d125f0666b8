// The routes that only `windlass --server` needs: what its text output shows beyond the JSON, and long waits.
// They are internal, and change with the command.
import { encodeArchiveDetails, encodeDiffDetails, encodePlanDetails } from '../../app/remote/details.ts';
import { CONDITION_TYPES } from '../../core/status/condition.ts';
import { flag, integer, oneOf, required, text, textList } from './parameters.ts';
import { defineRoute, type Route } from './route.ts';

const MAX_WAIT_MS = 24 * 3_600_000;

const stackIds = textList('The IDs of the stacks. By default, all stacks.', 1_000);
const store = text('Read this replica instead of the main store.');
const timeoutMs = integer('How long to wait.', { min: 0, max: MAX_WAIT_MS, byDefault: 0 });
const failFast = flag('End at the first failure instead of waiting for retries.');

const PROGRESS = { reportsProgress: true, messages: ['note', 'result', 'error'] } as const;

export const CLI_ROUTES: readonly Route[] = [
  defineRoute({
    id: 'cliResolveAddress',
    method: 'GET',
    path: '/cli/addresses/{id}',
    summary: 'Turn the address of a stack into IDs',
    query: {
      alsoIn: oneOf('Where a bare name may match besides the state.', ['git', 'archives'] as const),
      selectsCopies: flag('Let a bare name select all copies of one declaration.'),
      store,
    },
    cost: 'inspect',
    address: 'unresolved',
    handle: ({ params, query: { alsoIn, ...options }, resolveAddress }) =>
      resolveAddress(params['id'] ?? '', { ...options, ...(alsoIn && { alsoIn }) }),
  }),
  defineRoute({
    id: 'cliPlan',
    method: 'GET',
    path: '/cli/plan',
    summary: 'Plan the last fetched commit, with the details of the text output',
    query: { stack: stackIds, node: text('Only the stacks of this node.'), steps: flag('Also list every step.') },
    cost: 'plan',
    async handle({ app, query: { stack: stacks, ...input } }) {
      const { result, details } = await app.deployments.plan({ stacks, ...input, acceptedOnly: true });
      return { result, details: app.serving.redact(encodePlanDetails(details)) };
    },
  }),
  defineRoute({
    id: 'cliDiff',
    method: 'GET',
    path: '/cli/stacks/{id}/diff',
    summary: 'Compare a stack, with the details of the text output',
    query: { files: flag('Also compare the lines of mounted text files.') },
    address: { alsoIn: 'git' },
    cost: 'plan',
    async handle({ app, stack, query }) {
      const { result, details } = await app.deployments.diff({ stack, withFiles: query.files, acceptedOnly: true });
      return { result, details: app.serving.redact(encodeDiffDetails(details)) };
    },
  }),
  defineRoute({
    id: 'cliShowBackup',
    method: 'GET',
    path: '/cli/backups/{archive}',
    summary: 'Show an archive, with the details of the text output',
    query: { store, allFiles: flag('List the packed files too, which reads their packs.') },
    cost: 'inspect',
    async handle({ app, params, query }) {
      const { result, details } = await app.backups.show({ id: params['archive'] ?? '', ...query });
      return { result, details: encodeArchiveDetails(details) };
    },
  }),
  defineRoute({
    id: 'cliGetReceipt',
    method: 'GET',
    path: '/cli/requests/{name}/receipt',
    summary: 'Show the audit record of an executed request, like `windlass requests ID --receipt`',
    handle: ({ app, params }) => app.requests.receipt({ id: params['name'] ?? '' }),
  }),
  defineRoute({
    id: 'cliGetDeniedTip',
    method: 'GET',
    path: '/cli/denied-tip',
    summary: 'Explain why the last fetched commit is not accepted, or answer null',
    cost: 'inspect',
    handle: ({ app }) => app.trust.checkTip(),
  }),
  defineRoute({
    id: 'cliWaitForStacks',
    method: 'GET',
    path: '/cli/wait',
    summary: 'Wait until a condition of several stacks is true, and give the outcome for each',
    query: {
      stack: required(textList('The IDs of the stacks.', 1_000)),
      for: oneOf('The condition. By default, Ready.', CONDITION_TYPES),
      revision: text('Require the condition at a commit that starts with this. By default, the last fetched one.', 40),
      timeoutMs,
      failFast,
    },
    ...PROGRESS,
    handle: ({ app, query: { stack: stacks, for: type = 'Ready', revision = null, ...options }, call }) =>
      app.stacks.wait({ stacks, type, revision, ...options, usesLastFetch: true }, call),
  }),
  defineRoute({
    id: 'cliWaitUntilReady',
    method: 'GET',
    path: '/cli/ready',
    summary: 'Wait until the stacks are Ready at the last fetched commit, like `windlass reconcile --wait`',
    query: {
      stack: stackIds,
      timeoutMs,
      failFast,
      checkImages: flag('Fail if an image that the last check found is rolled back.'),
    },
    ...PROGRESS,
    async handle({ app, query: { stack: stacks, ...options }, call }) {
      for (const stack of stacks) await app.serving.requireStack(stack);
      return app.serving.waitUntilReady({ stacks, ...options }, call);
    },
  }),
  defineRoute({
    id: 'cliAwaitRollback',
    method: 'GET',
    path: '/cli/stacks/{id}/rollback',
    summary: 'Wait until the rollback that was just requested has ended',
    query: {
      to: text("The full ID of the target commit. By default, that of the stack's present rollback.", 64),
      timeoutMs,
    },
    ...PROGRESS,
    handle: ({ app, stack, query, call }) => app.deployments.awaitRollback({ stack, ...query }, call),
  }),
  defineRoute({
    id: 'cliBackUp',
    method: 'POST',
    path: '/cli/stacks/{id}/backups',
    summary: 'Back up a stack and report the progress. The backup goes on if the client disconnects',
    query: { full: flag('Read all data, even if it is unchanged since the last backup.') },
    action: 'backup',
    ...PROGRESS,
    handle: ({ app, stack, query: { full }, call }) => app.backups.create({ stack, full }, call),
  }),
];
