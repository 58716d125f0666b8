// The dialog that confirms an action.
import { Button, Group, Modal, Stack } from '@mantine/core';
import { type ReactNode, useEffect, useState } from 'react';
import { LiveButton } from '../../components/live-button.tsx';

interface Props {
  readonly title: string;
  readonly confirm: string;
  readonly isWide?: boolean;
  readonly onClose: () => void;
  /** Without it, the action cannot be confirmed yet. */
  readonly onSubmit: ((form: FormData) => void) | undefined;
  readonly children: ReactNode;
}

export function Dialog({ title, confirm, isWide = false, onClose, onSubmit, children }: Props) {
  // Mantine returns the focus only if the dialog stays mounted while it closes.
  const [opener] = useState(document.activeElement);
  useEffect(() => () => (opener as HTMLElement | null)?.focus({ preventScroll: true }), [opener]);
  return (
    <Modal.Root opened onClose={onClose} size={isWide ? 720 : 'md'} centered>
      <Modal.Overlay />
      <Modal.Content>
        {/* A header element would be a second banner of the page for a screen reader. */}
        <Modal.Header role="none">
          <Modal.Title>
            <b className="wrap-anywhere">{title}</b>
          </Modal.Title>
          <Modal.CloseButton aria-label="Close" />
        </Modal.Header>
        <Modal.Body>
          <form
            onSubmit={(event) => {
              event.preventDefault();
              onSubmit?.(new FormData(event.currentTarget));
            }}
          >
            <Stack gap="sm">
              {children}
              <Group justify="flex-end" gap="xs" mt="xs">
                <Button variant="default" onClick={onClose}>
                  Cancel
                </Button>
                <LiveButton type="submit" disabled={onSubmit === undefined}>
                  {confirm}
                </LiveButton>
              </Group>
            </Stack>
          </form>
        </Modal.Body>
      </Modal.Content>
    </Modal.Root>
  );
}
