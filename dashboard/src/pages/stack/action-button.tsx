// The button of an action. It is disabled while the API would refuse the action, and then says why.
import type { ButtonProps } from '@mantine/core';
import type { Refusals } from '../../../../src/app/serving/refusals.ts';
import { LiveButton } from '../../components/live-button.tsx';
import { useRefusals } from './queries.ts';

interface Props extends ButtonProps {
  readonly stack: string;
  readonly action: keyof Refusals;
  /** A reason against the action that only the caller knows. */
  readonly obstacle?: string | undefined;
  readonly 'aria-label'?: string;
  readonly onClick: () => void;
}

export function ActionButton({ stack, action, obstacle, disabled = false, ...button }: Props) {
  // If the refusals cannot be read, the button works: the action itself still reports a refusal.
  const { data, isPending } = useRefusals(stack);
  const refusal = data?.[action];
  const reason = refusal ? `${refusal.message}; ${refusal.help}` : obstacle;
  return (
    <LiveButton variant="default" {...button} disabled={disabled || isPending || reason !== undefined} title={reason} />
  );
}
