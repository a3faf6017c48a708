// The sign-in form, shown instead of any page while there is no session. The URL does not change, so the requested page
// appears after signing in.

import { Alert, Button, Divider, Group, SegmentedControl, Stack, Text, TextInput, Title } from '@mantine/core';
import { useDocumentTitle } from '@mantine/hooks';
import { useMutation, useQuery } from '@tanstack/react-query';
import { useEffect, useState } from 'react';
import { call, callerQuery, createSession, getSignInMethods, isProblem, ONCE, queries } from '../api';
import { t } from '../lib/text';
import { Failure } from '../ui/Failure';
import { begin, finish, hasReturned } from './openId';

function authorization(form: FormData): string {
  const text = (name: string) => String(form.get(name));
  // A header cannot hold every character. A real token has none that needs an escape.
  if (form.has('token')) return `Bearer ${encodeURI(text('token').trim())}`;
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${text('username').trim()}:${text('password')}`)))}`;
}

/** The node responds with a cookie that scripts cannot read. The page keeps no secret. */
async function startSession(Authorization: string) {
  await call(createSession({ headers: { Authorization } }));
  await queries.refetchQueries(callerQuery);
  if (!queries.getQueryData(callerQuery.queryKey)?.caller)
    throw new Error(t('The browser did not store the session cookie. Allow cookies for this site.'));
}

export function SignIn({ hasEnded }: { hasEnded: boolean }) {
  useDocumentTitle(`${t('Sign in')} · Tidegate`);
  const methods = useQuery({ ...ONCE, queryKey: ['sign-in'], queryFn: () => call(getSignInMethods()) });
  // If the request has failed, the form still offers a password and a token.
  const { password: hasPasswords = true, providers = [] } = methods.data ?? {};
  const [chosen, setMethod] = useState('password');
  const method = hasPasswords ? chosen : 'token';
  const signIn = useMutation({ gcTime: 0, mutationFn: (form: HTMLFormElement) => startSession(authorization(new FormData(form))) });
  const leaving = useMutation({ mutationFn: begin });
  const returning = useMutation({ gcTime: 0, mutationFn: async () => startSession(`Bearer ${await finish()}`) });
  useEffect(() => void (hasReturned() && returning.mutate()), []);
  if (methods.isPending) return null;

  const isRefused = isProblem(signIn.error) && signIn.error.status === 401;
  const field = { required: true, withAsterisk: false, maxLength: 16_384 };
  return (
    <Stack
      className="panel"
      maw="24rem"
      mx="auto"
      mt="8vh"
      p="lg"
      renderRoot={(props) => <form {...props} onSubmit={(event) => (event.preventDefault(), signIn.mutate(event.currentTarget))} />}
    >
      <Title order={1} size="h3">
        {t('Sign in')}
      </Title>
      {hasEnded && !signIn.error && <Alert color="yellow">{t('Your session has ended.')}</Alert>}
      {providers.map((provider) => (
        <Button key={provider.name} loading={leaving.isPending || returning.isPending} onClick={() => leaving.mutate(provider)}>
          {t('Sign in with {name}', { name: provider.name })}
        </Button>
      ))}
      <Failure error={leaving.error ?? returning.error} />
      {providers.length > 0 && <Divider label={t('or')} />}
      {hasPasswords && (
        <SegmentedControl
          value={method}
          onChange={(method) => (setMethod(method), signIn.reset())}
          data={[
            { value: 'password', label: t('With a password') },
            { value: 'token', label: t('With a token') },
          ]}
        />
      )}
      {method === 'password' ? (
        <>
          <TextInput {...field} name="username" label={t('User')} autoComplete="username" autoCapitalize="none" autoFocus />
          <TextInput {...field} name="password" label={t('Password')} type="password" autoComplete="current-password" />
        </>
      ) : (
        <TextInput {...field} name="token" label={t('Token')} type="password" autoComplete="off" />
      )}
      {isRefused ? (
        <Alert color="red">
          {method === 'password' ? t('Incorrect user name or password.') : t('The token is invalid or has expired.')}
        </Alert>
      ) : (
        <Failure error={signIn.error} />
      )}
      <Group grow>
        <Button type="submit" variant={providers.length > 0 ? 'default' : undefined} loading={signIn.isPending}>
          {t('Sign in')}
        </Button>
      </Group>
      {method === 'token' && (
        <Text size="xs" c="dimmed">
          {t("The first token is in admin.token in a node's data directory, or in the file that auth.admin.token.file names.")}
        </Text>
      )}
    </Stack>
  );
}
