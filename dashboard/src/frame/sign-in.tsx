// The sign-in page, with the identity provider and the form for an API token, and the button that signs out.
import {
  ActionIcon,
  Alert,
  Button,
  Code,
  Divider,
  Group,
  Paper,
  PasswordInput,
  Stack,
  Text,
  Title,
  Tooltip,
} from '@mantine/core';
import { useDocumentTitle } from '@mantine/hooks';
import { useMutation } from '@tanstack/react-query';
import { LogOut } from 'lucide-react';
import { useState } from 'react';
import { type Access, signIn, signOut } from '../api/session.ts';
import logo from '../logo.svg';
import { useHashPath, useHashQuery } from './location.ts';
import { ThemeToggle } from './theme-toggle.tsx';

export function SignIn({ access: { provider, acceptsTokens, problem } }: { readonly access: Access }) {
  useDocumentTitle('Sign in · Windlass');
  const [typed, setTyped] = useState('');
  const check = useMutation({ mutationFn: signIn });
  const [path] = useHashPath();
  const query = useHashQuery();
  const route = query === '' ? path : `${path}?${query}`;
  return (
    <main className="sign-in">
      <Paper withBorder p={{ base: 'md', xs: 'xl' }} w="100%" maw={400}>
        <Stack>
          <Group gap="sm" wrap="nowrap">
            <img src={logo} alt="" width={32} height={32} />
            <Title order={1} size="h3" flex={1}>
              Sign in to Windlass
            </Title>
            <ThemeToggle />
          </Group>
          {problem !== undefined && check.isIdle && <Alert color="red">{problem}</Alert>}
          {provider && (
            <Button component="a" href={`${provider.url}?return=${encodeURIComponent(route)}`}>
              <Text span inherit truncate lh="md">
                Continue with {provider.name}
              </Text>
            </Button>
          )}
          {provider && acceptsTokens && <Divider label="or" />}
          {(acceptsTokens || !provider) && (
            <form
              onSubmit={(event) => {
                event.preventDefault();
                check.mutate(typed.trim());
              }}
            >
              <Stack>
                <PasswordInput
                  label="API token"
                  autoComplete="current-password"
                  autoFocus={!provider}
                  required
                  withAsterisk={false}
                  value={typed}
                  onChange={(event) => setTyped(event.currentTarget.value)}
                  error={check.error?.message}
                  errorProps={{ role: 'alert' }}
                />
                <Button type="submit" variant={provider ? 'default' : 'filled'} loading={check.isPending}>
                  Sign in
                </Button>
                <Text size="sm" c="dimmed">
                  Use the token from the controller's <Code>api.tokenFile</Code> or <Code>api.readOnlyTokenFile</Code>.
                </Text>
              </Stack>
            </form>
          )}
        </Stack>
      </Paper>
    </main>
  );
}

/** Only the controller can end a session, so the button says when that failed. */
export function SignOutButton() {
  const { mutate, error, reset } = useMutation({ mutationFn: signOut });
  return (
    <Tooltip label={`You are still signed in: ${error?.message}`} opened={error !== null} position="bottom-end">
      <ActionIcon
        variant="default"
        size="lg"
        aria-label="Sign out"
        title="Sign out"
        onClick={() => mutate()}
        onBlur={reset}
      >
        <LogOut size={17} />
      </ActionIcon>
    </Tooltip>
  );
}
