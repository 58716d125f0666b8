// A button that acts through the controller, and is therefore disabled while the page is disconnected.
import { Button, type ButtonProps } from '@mantine/core';
import type { ComponentProps, ReactElement } from 'react';
import { useConnection } from '../api/live.ts';

export function LiveButton(
  props: ButtonProps & Pick<ComponentProps<'button'>, 'onClick' | 'title' | 'type'>,
): ReactElement {
  const isOffline = useConnection().state === 'disconnected';
  return (
    <Button {...props} {...(isOffline && { disabled: true, title: 'The page is disconnected from the controller' })} />
  );
}
