// Asks for an API token, and checks it before keeping it.
import { Button, Code, Group, Paper, PasswordInput, Stack, Text, Title } from '@mantine/core';
import { useDocumentTitle } from '@mantine/hooks';
import { useMutation } from '@tanstack/react-query';
import { useState } from 'react';
import { ApiError, getJson } from '../api/client.ts';
import { signIn } from '../api/token.ts';
import logo from '../logo.svg';
import { ThemeToggle } from './theme-toggle.tsx';

const REJECTED = 'The controller does not accept this token.';

export function SignIn({ wasRejected }: { readonly wasRejected: boolean }) {
  useDocumentTitle('Sign in · Windlass');
  const [typed, setTyped] = useState('');
  const check = useMutation({
    mutationFn: (token: string) => getJson('session', { token }),
    onSuccess: (_, token) => signIn(token),
  });
  const isRejected = check.error instanceof ApiError ? check.error.status === 401 : wasRejected && check.isIdle;
  return (
    <main className="sign-in">
      <Paper withBorder p="xl" w="100%" maw={400}>
        <form
          onSubmit={(event) => {
            event.preventDefault();
            check.mutate(typed.trim());
          }}
        >
          <Stack>
            <Group gap="sm" wrap="nowrap">
              <img src={logo} alt="" width={32} height={32} />
              <Title order={1} size="h3" flex={1}>
                Sign in to Windlass
              </Title>
              <ThemeToggle />
            </Group>
            <PasswordInput
              label="API token"
              autoComplete="current-password"
              autoFocus
              required
              withAsterisk={false}
              value={typed}
              onChange={(event) => setTyped(event.currentTarget.value)}
              error={isRejected ? REJECTED : check.error?.message}
              errorProps={{ role: 'alert' }}
            />
            <Button type="submit" loading={check.isPending}>
              Sign in
            </Button>
            <Text size="sm" c="dimmed">
              Use the token from the controller's <Code>api.tokenFile</Code> or <Code>api.readOnlyTokenFile</Code>. It
              is kept until you close this tab.
            </Text>
          </Stack>
        </form>
      </Paper>
    </main>
  );
}
