// The routes that show more of a stack than any command does: its relations, live containers and hook runs.
import { defineRoute, type Route } from './route.ts';

export const STACK_DETAIL_ROUTES: readonly Route[] = [
  defineRoute({
    id: 'getStackOverview',
    method: 'GET',
    path: '/stacks/{id}/overview',
    summary: "Show a stack's deployed commit, its problem with the next step, and its declared dependencies",
    cost: 'inspect',
    handle: ({ app, stack }) => app.stacks.overview({ stack }),
  }),
  defineRoute({
    id: 'diffStackFailure',
    method: 'GET',
    path: '/stacks/{id}/diff/failure',
    summary: 'Compare the version that fails, is held or was rolled back with the last good one, with secrets masked',
    cost: 'plan',
    handle: ({ app, stack }) => app.serving.findFailingChange({ stack }),
  }),
  defineRoute({
    id: 'diffStackWaiting',
    method: 'GET',
    path: '/stacks/{id}/diff/waiting',
    summary: 'Compare the change that waits in git with the deployed version, with secrets masked',
    cost: 'plan',
    handle: ({ app, stack }) => app.serving.findWaitingChange({ stack }),
  }),
  defineRoute({
    id: 'listRefusals',
    method: 'GET',
    path: '/stacks/{id}/refusals',
    summary: "Show which actions the stack's present state rules out, whoever asks for them, and why",
    cost: 'inspect',
    handle: ({ app, stack }) => app.serving.listRefusals({ stack }),
  }),
  defineRoute({
    id: 'listStackServices',
    method: 'GET',
    path: '/stacks/{id}/services',
    summary: "List a stack's services with their containers or Swarm tasks",
    cost: 'inspect',
    handle: ({ app, stack }) => app.stacks.services({ stack }),
  }),
  defineRoute({
    id: 'getStackUsage',
    method: 'GET',
    path: '/stacks/{id}/usage',
    summary: "Measure the CPU and memory that a stack's running containers use, like `docker stats`",
    cost: 'inspect',
    handle: ({ app, stack, call }) => app.stacks.usage({ stack }, call),
  }),
  defineRoute({
    id: 'listHookRuns',
    method: 'GET',
    path: '/stacks/{id}/hook-runs',
    summary: "List a stack's running and past hook phases, newest first",
    handle: ({ app, stack }) => app.hooks.listRuns({ stack }),
  }),
  defineRoute({
    id: 'getHookRun',
    method: 'GET',
    path: '/stacks/{id}/hook-runs/{run}',
    summary: 'Show one run of a hook phase: its state machine, and the result and log of each action',
    handle: ({ app, stack, params }) => app.hooks.getRun({ stack, run: params['run'] ?? '' }),
  }),
];
