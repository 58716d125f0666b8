// The routes that change something, and the plan that one of them needs. Only `acceptHold` can lead to a loss of data.
import { Fault } from '../../core/fault.ts';
import { MAX_SUSPEND_REASON_LENGTH, parseSuspendReason, parseSuspendUntil } from '../../core/state/suspension.ts';
import { flag, required, text, textList } from './parameters.ts';
import { defineRoute, type Route } from './route.ts';

const to = text('A commit that was deployed on this stack before. By default, the previous revision.', 64);

const checkImages = flag('First ask the registry whether tags have moved, and deploy the new images.');
const nameReconcile = (body: { readonly checkImages: boolean }): string =>
  body.checkImages ? 'reconcile with a check of the images' : 'reconcile';

export const ACTION_ROUTES: readonly Route[] = [
  defineRoute({
    id: 'reconcileFleet',
    method: 'POST',
    path: '/reconcile',
    role: 'reconciler',
    summary: 'Fetch the source and reconcile every stack, like `windlass reconcile --all`',
    body: { checkImages },
    action: nameReconcile,
    handle: ({ app, body, call }) => app.serving.triggerController({ stacks: [], ...body }, call),
  }),
  defineRoute({
    id: 'reconcileStack',
    method: 'POST',
    path: '/stacks/{id}/reconcile',
    role: 'reconciler',
    summary: 'Fetch the source and reconcile one stack, like `windlass reconcile STACK`',
    address: { alsoIn: 'git', selectsCopies: true },
    takesNewStack: true,
    body: { checkImages },
    action: nameReconcile,
    handle: ({ app, stacks, body, call }) => app.serving.triggerController({ stacks, ...body }, call),
  }),
  defineRoute({
    id: 'skipRehearsal',
    method: 'POST',
    path: '/stacks/{id}/skip-rehearsal',
    summary: 'Deploy the waiting commit without its rehearsal, like `windlass reconcile STACK --skip-rehearsal`',
    address: { alsoIn: 'git', selectsCopies: true },
    body: { checkImages, commit: text('The full ID of the commit. The request fails if a newer one waits.', 64) },
    action: 'reconcile without a rehearsal',
    handle: ({ app, stacks, body, call }) =>
      app.serving.triggerController({ stacks, ...body, skipRehearsal: true }, call),
  }),
  defineRoute({
    id: 'acceptHold',
    method: 'POST',
    path: '/stacks/{id}/accept',
    summary: 'Let the one change that is held go ahead, like `windlass reconcile STACK --without-data --accept-loss`',
    address: { alsoIn: 'git', selectsCopies: true },
    takesNewStack: true,
    body: {
      checkImages,
      withoutData: flag('Accept that services go on without their data.'),
      acceptLoss: flag('Accept that services lose values, settings or what is in their containers.'),
      digest: text("The digest of the stack's `startHold`. The request fails if the hold has changed since.", 64),
    },
    action: 'acceptance of a loss',
    handle({ app, stacks, body, call }) {
      if (!body.withoutData && !body.acceptLoss) throw new Fault('USAGE', 'set withoutData, acceptLoss or both');
      return app.serving.triggerController({ stacks, ...body }, call);
    },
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
    async handle({ app, stack, body: { until, ...body } }) {
      const reason = parseSuspendReason('reason', body.reason);
      const untilMs = parseSuspendUntil('until', until, app.system.nowMs());
      return (await app.stacks.suspend({ stack, reason, untilMs })).result;
    },
  }),
  defineRoute({
    id: 'resumeStack',
    method: 'POST',
    path: '/stacks/{id}/resume',
    summary:
      'End a suspension or stop, or else a rollback, like `windlass resume`. The hold of a restore or move stays',
    body: { keepRollback: flag('End no rollback, even if the suspension has ended in the meantime.') },
    action: 'resume',
    handle: ({ app, stack, body }) => app.serving.resume({ stack, ...body }),
  }),
  defineRoute({
    id: 'planRollback',
    method: 'GET',
    path: '/stacks/{id}/rollback',
    summary: 'Show what a rollback would change',
    query: { to },
    cost: 'plan',
    handle: ({ app, stack, query }) => app.serving.planRollback({ stack, ...query }),
  }),
  defineRoute({
    id: 'rollBackStack',
    method: 'POST',
    path: '/stacks/{id}/rollback',
    summary: 'Have the controller roll a stack back, like `windlass rollback`, unless the plan has changed',
    body: {
      digest: required(text('The digest of the plan.')),
      to,
      hold: flag('Keep the rollback until the stack is resumed, even if it changes in git.'),
    },
    action: ({ hold }) => (hold ? 'rollback with a hold' : 'rollback'),
    handle: ({ app, stack, body, call }) => app.serving.requestRollback({ stack, ...body }, call),
  }),
  defineRoute({
    id: 'restartStack',
    method: 'POST',
    path: '/stacks/{id}/restart',
    summary: 'Restart a service or a whole stack, like `windlass stack restart`',
    body: {
      service: text('The service. By default, all running ones.'),
      recreate: flag('Replace the containers, keeping their version, image, values and volumes.'),
    },
    action: ({ service, recreate }) =>
      `${recreate ? 'recreation' : 'restart'}${service === undefined ? '' : ` of service ${service}`}`,
    handle: ({ app, stack, body, call }) => app.stacks.restart({ stack, ...body }, call),
  }),
  defineRoute({
    id: 'cancelStackWork',
    method: 'POST',
    path: '/stacks/{id}/cancel',
    summary: 'End the running backup, drill, rehearsal and jobs of a stack, like `windlass stack cancel`',
    action: 'cancel',
    handle: ({ app, stack, call }) => app.stacks.cancel({ stack }, call),
  }),
  defineRoute({
    id: 'acknowledgeData',
    method: 'POST',
    path: '/stacks/{id}/acknowledge',
    summary: 'Stop showing the data that a stack has left behind, like `windlass stack acknowledge`',
    body: { shown: textList('Only the entries with these messages. By default, all.', 1_000) },
    action: 'acknowledge',
    handle: ({ app, stack, body }) => app.stacks.acknowledge({ stack, ...body }),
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
