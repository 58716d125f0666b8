// The routes that change something. None of them removes or replaces data.
import { MAX_SUSPEND_REASON_LENGTH, parseSuspendUntil } from '../../core/state/suspension.ts';
import { text } from './parameters.ts';
import { defineRoute, type Route } from './route.ts';

export const ACTION_ROUTES: readonly Route[] = [
  defineRoute({
    id: 'reconcileFleet',
    method: 'POST',
    path: '/reconcile',
    summary: 'Fetch the source and reconcile every stack, like `windlass reconcile --all`',
    action: 'reconcile',
    handle: ({ app }) => app.serving.triggerController({ stacks: [] }),
  }),
  defineRoute({
    id: 'reconcileStack',
    method: 'POST',
    path: '/stacks/{id}/reconcile',
    summary: 'Fetch the source and reconcile one stack, like `windlass reconcile STACK`',
    address: { alsoIn: 'git', selectsCopies: true },
    action: 'reconcile',
    handle: ({ app, stacks }) => app.serving.triggerController({ stacks }),
  }),
  defineRoute({
    id: 'suspendStack',
    method: 'POST',
    path: '/stacks/{id}/suspend',
    summary: 'Pause deploys and drift repair for a stack, like `windlass suspend`',
    body: {
      reason: text("The reason, shown in the stack's status.", MAX_SUSPEND_REASON_LENGTH),
      until: text('An ISO time, or a duration from now such as `2h`. By default, until the stack is resumed.'),
    },
    action: 'suspend',
    async handle({ app, stack, body: { reason = '', until } }) {
      const untilMs = parseSuspendUntil('until', until, app.system.nowMs());
      return (await app.stacks.suspend({ stack, reason, untilMs })).result;
    },
  }),
  defineRoute({
    id: 'resumeStack',
    method: 'POST',
    path: '/stacks/{id}/resume',
    summary: 'Let a stack follow git again, like `windlass resume`, unless a restore or move holds it',
    action: 'resume',
    handle: ({ app, stack }) => app.serving.resume({ stack }),
  }),
  defineRoute({
    id: 'backUpStack',
    method: 'POST',
    path: '/stacks/{id}/backups',
    summary: 'Back up a stack, like `windlass backup`. The backup goes on if the client disconnects',
    action: 'backup',
    handle: ({ app, stack, call }) => app.backups.create({ stack }, call),
  }),
];
