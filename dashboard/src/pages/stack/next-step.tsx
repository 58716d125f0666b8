// Shows a stack's next step. Where the page can do what a command does, a button stands in the command's place.

import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import { formatAccept } from '../../../../src/core/start-check/stake.ts';
import type { NextStep } from '../../../../src/core/status/next-step.ts';
import { formatAcknowledge } from '../../../../src/core/storage/record.ts';
import { useMayAct } from '../../api/queries.ts';
import { LiveButton } from '../../components/live-button.tsx';
import { Message } from '../../components/message.tsx';
import { stackHref } from '../../frame/location.ts';
import { nameAcceptance } from '../../status/start-hold.ts';
import { useRefusals } from './queries.ts';
import type { Actions } from './use-actions.ts';

interface Props {
  readonly step: NextStep;
  readonly status: StackStatus;
  readonly actions: Actions;
}

/** The label of a button, and what a click does. */
type Shortcut = readonly [label: string, onClick: () => void];

/** Long banners push the tabs below the window, where a change of the tab would go unnoticed. */
export const showTabs = (): void => document.querySelector('.stack-tabs')?.scrollIntoView({ block: 'center' });

/** Returns the shortcut for each command that this user can have the page carry out now. */
function useShortcuts({ status, actions: { propose, run } }: Props): ReadonlyMap<string, Shortcut> {
  const { name: stack, startHold, attempt, leftBehind } = status;
  const refusals = useRefusals(stack).data;
  const [isReconciler, isOperator] = [useMayAct(stack, 'reconciler'), useMayAct(stack)];
  const openTab = (tab: string) => () => {
    location.assign(stackHref(stack, tab));
    showTabs();
  };
  const shortcuts = new Map<string, Shortcut>([
    [`windlass diff ${stack}`, ['the Diff tab', openTab('diff')]],
    [`windlass backups list ${stack}`, ['the Backups tab', openTab('backups')]],
  ]);
  if (isReconciler) shortcuts.set(`windlass reconcile ${stack}`, ['Reconcile', () => run('reconcile')]);
  if (!isOperator) return shortcuts;
  shortcuts.set(`windlass stack cancel ${stack}`, ['Cancel', () => propose({ action: 'cancel' })]);
  if (!refusals?.resume) {
    const resume: Shortcut = ['Resume', () => propose({ action: 'resume' })];
    shortcuts.set(`windlass resume ${stack}`, resume).set(`windlass stack start ${stack}`, resume);
  }
  if (!refusals?.rollback)
    shortcuts.set(`windlass rollback ${stack}`, ['Roll back', () => propose({ action: 'rollback' })]);
  if (attempt) {
    const skip: Shortcut = ['Skip the rehearsal', () => propose({ action: 'skipRehearsal', commit: attempt.revision })];
    shortcuts.set(`windlass reconcile ${stack} --skip-rehearsal`, skip);
  }
  if (leftBehind) {
    const shown = leftBehind.map(({ message }) => message);
    shortcuts.set(formatAcknowledge(stack), ['Acknowledge', () => propose({ action: 'acknowledge', shown })]);
  }
  if (startHold) {
    const accept: Shortcut = [nameAcceptance(startHold), () => propose({ action: 'accept', hold: startHold })];
    shortcuts.set(formatAccept(stack, startHold.flags), accept);
  }
  return shortcuts;
}

export function NextStepLine(props: Props) {
  const shortcuts = useShortcuts(props);
  return (
    <div className="next-step" data-action={props.step.action}>
      <b>Next step:</b>{' '}
      {[...props.step.help.matchAll(/`([^`\n]+)`|[^`]+|`/g)].map(({ 0: part, 1: command = '', index }) => {
        const [label, onClick] = shortcuts.get(command) ?? [];
        if (!label) return <Message key={index} text={part} />;
        return (
          <LiveButton
            key={index}
            size="compact-xs"
            variant="default"
            aria-label={`Next step: ${label}`}
            onClick={onClick}
          >
            {label}
          </LiveButton>
        );
      })}
    </div>
  );
}
