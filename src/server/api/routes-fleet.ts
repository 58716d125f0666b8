// The routes that read the session, the nodes, the archives and the requests.
import { readFile } from 'node:fs/promises';
import { findPackageJSON } from 'node:module';
import { pathToFileURL } from 'node:url';
import { Fault } from '../../core/fault.ts';
import { flag, text } from './parameters.ts';
import { defineRoute, JsonText, type Route } from './route.ts';

/**
 * The OpenAPI document, which `npm run openapi` generates. It is located through package.json, because this module lies
 * at another depth in a bundle than in src/ and dist/.
 */
export const OPENAPI_FILE = new URL('schemas/api/openapi.json', pathToFileURL(findPackageJSON(import.meta.url) ?? ''));

const store = text('Read this replica instead of the main store.');

export const FLEET_ROUTES: readonly Route[] = [
  defineRoute({
    id: 'getSession',
    method: 'GET',
    path: '/session',
    summary: "Show the token's name, role and stacks, and the controller's version",
    handle: async ({ app, caller: { name, role, stacks } }) => ({
      name,
      role,
      ...(stacks && { stacks }),
      version: app.serving.version,
      nowMs: app.system.nowMs(),
    }),
  }),
  defineRoute({
    id: 'getOpenApi',
    method: 'GET',
    path: '/openapi.json',
    summary: 'Show the OpenAPI document',
    handle: async () => new JsonText(await readFile(OPENAPI_FILE, 'utf8')),
  }),
  defineRoute({
    id: 'getSource',
    method: 'GET',
    path: '/source',
    summary: 'Show the repository, the branch, its newest commit and the time of the last fetch',
    cost: 'inspect',
    handle: ({ app }) => app.serving.describeSource(),
  }),
  defineRoute({
    id: 'listNodes',
    method: 'GET',
    path: '/nodes',
    summary: 'Contact every node, like `windlass nodes`',
    cost: 'inspect',
    handle: ({ app }) => app.nodes.list(),
  }),
  defineRoute({
    id: 'listBackups',
    method: 'GET',
    path: '/backups',
    summary: 'List archives, newest first, like `windlass backups list`',
    query: {
      stack: text('Only the archives of this stack, which may no longer exist.'),
      store,
      allStores: flag('Also the archives that were removed from the main store, and that a replica keeps.'),
    },
    cost: 'inspect',
    async handle({ app, query: { stack: address, store, allStores }, resolveAddress }) {
      const [stack] = address === undefined ? [] : await resolveAddress(address, { alsoIn: 'archives', store });
      return app.backups.list({ stack, store, allStores });
    },
  }),
  defineRoute({
    id: 'listCoverage',
    method: 'GET',
    path: '/backups/coverage',
    summary: 'Show which writable mounts are backed up, like `windlass backups coverage`',
    query: { stack: text('Only this stack.') },
    cost: 'plan',
    async handle({ app, query, call, resolveAddress }) {
      const [stack] = query.stack === undefined ? [] : await resolveAddress(query.stack);
      return app.backups.coverage({ stack }, call);
    },
  }),
  defineRoute({
    id: 'listBackupTimelines',
    method: 'GET',
    path: '/backups/timeline',
    summary: "List each stack's recent archives, failed backups and drills",
    query: { stack: text('Only this stack, which may no longer exist, with a longer timeline.') },
    cost: 'inspect',
    async handle({ app, query, resolveAddress }) {
      const [stack] = query.stack === undefined ? [] : await resolveAddress(query.stack, { alsoIn: 'archives' });
      return app.backups.timeline({ stack });
    },
  }),
  defineRoute({
    id: 'listReplicas',
    method: 'GET',
    path: '/backups/replicas',
    summary: 'Show the state of the replicas of the archive store',
    cost: 'inspect',
    handle: ({ app }) => app.backups.replicas(),
  }),
  defineRoute({
    id: 'getBackup',
    method: 'GET',
    path: '/backups/{archive}',
    summary: 'Show the manifest of an archive, like `windlass backups show`',
    query: { store },
    cost: 'inspect',
    handle: async ({ app, params, query }) =>
      (await app.backups.show({ id: params['archive'] ?? '', ...query })).result,
  }),
  defineRoute({
    id: 'getRestoreCommand',
    method: 'GET',
    path: '/backups/{archive}/restore-command',
    summary: 'Show the arguments of the `windlass request` command that restores an archive',
    cost: 'inspect',
    handle: ({ app, params }) => app.requests.offerRestore({ id: params['archive'] ?? '' }),
  }),
  defineRoute({
    id: 'listRequests',
    method: 'GET',
    path: '/requests',
    summary: 'List the requests, like `windlass requests`',
    cost: 'inspect',
    handle: ({ app }) => app.requests.list(),
  }),
  defineRoute({
    id: 'countRequests',
    method: 'GET',
    path: '/request-counts',
    summary: 'Count the requests that wait for approvals or for a merge',
    handle: ({ app }) => app.requests.count(),
  }),
  defineRoute({
    id: 'reviewRequests',
    method: 'GET',
    path: '/request-reviews',
    summary: 'Describe requests as their pull request comments do, including those that are not merged yet',
    query: { id: text('Only the request with this ID.') },
    cost: 'inspect',
    handle: ({ app, query, call }) => app.requests.review(query, call),
  }),
  defineRoute({
    id: 'getRequest',
    method: 'GET',
    path: '/requests/{name}',
    summary: 'Show a request, its signatures and the data that it would discard, like `windlass requests ID`',
    cost: 'plan',
    async handle({ app, params: { name = '' } }) {
      const [request] = await app.requests.list({ id: name });
      if (!request)
        throw new Fault('NOT_FOUND', `request ${name} was not found`, {
          data: { cure: '`windlass requests` lists the known requests' },
        });
      return request;
    },
  }),
];
