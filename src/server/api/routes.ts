// The route table of `/api/v1`. It drives the router and the OpenAPI document.
import type { Route } from './route.ts';
import { ACTION_ROUTES } from './routes-actions.ts';
import { CLI_ROUTES } from './routes-cli.ts';
import { FLEET_ROUTES } from './routes-fleet.ts';
import { JOB_ROUTES } from './routes-jobs.ts';
import { STACK_DETAIL_ROUTES } from './routes-stack-details.ts';
import { STACK_ROUTES } from './routes-stacks.ts';
import { STREAM_ROUTES } from './routes-streams.ts';

export const ROUTES: readonly Route[] = [
  ...FLEET_ROUTES,
  ...STACK_ROUTES,
  ...STACK_DETAIL_ROUTES,
  ...STREAM_ROUTES,
  ...ACTION_ROUTES,
  ...JOB_ROUTES,
  ...CLI_ROUTES,
];
