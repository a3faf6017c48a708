// Takes the place of every page while there is no session. The URL stays, so the page that was asked for follows.

import { Alert, Button, Group, SegmentedControl, Stack, Text, TextInput, Title } from '@mantine/core';
import { useDocumentTitle } from '@mantine/hooks';
import { useMutation } from '@tanstack/react-query';
import { useState } from 'react';
import { call, callerQuery, createSession, isProblem, queries } from '../api';
import { t } from '../lib/text';
import { Failure } from '../ui/Failure';

function authorization(form: FormData): string {
  const text = (name: string) => String(form.get(name));
  // A header cannot hold every character. A real token has none that needs an escape.
  if (form.has('token')) return `Bearer ${encodeURI(text('token').trim())}`;
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${text('username').trim()}:${text('password')}`)))}`;
}

export function SignIn({ hasEnded }: { hasEnded: boolean }) {
  useDocumentTitle(`${t('Sign in')} · Tidegate`);
  const [method, setMethod] = useState('password');
  // The node answers with a cookie that scripts cannot read. The secret is only in the form.
  const signIn = useMutation({
    gcTime: 0,
    mutationFn: async (form: HTMLFormElement) => {
      await call(createSession({ headers: { Authorization: authorization(new FormData(form)) } }));
      await queries.refetchQueries(callerQuery);
      if (!queries.getQueryData(callerQuery.queryKey)?.caller) throw new Error(t('The browser has not kept the cookie of the session.'));
    },
  });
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
      <SegmentedControl
        value={method}
        onChange={(method) => (setMethod(method), signIn.reset())}
        data={[
          { value: 'password', label: t('With a password') },
          { value: 'token', label: t('With a token') },
        ]}
      />
      {method === 'password' ? (
        <>
          <TextInput {...field} name="username" label={t('User')} autoComplete="username" autoCapitalize="none" autoFocus />
          <TextInput {...field} name="password" label={t('Password')} type="password" autoComplete="current-password" />
        </>
      ) : (
        <TextInput {...field} name="token" label={t('Token')} type="password" autoComplete="off" />
      )}
      {isRefused ? (
        <Alert color="red">{method === 'password' ? t('The user or the password is wrong.') : t('The token is wrong or has ended.')}</Alert>
      ) : (
        <Failure error={signIn.error} />
      )}
      <Group grow>
        <Button type="submit" loading={signIn.isPending}>
          {t('Sign in')}
        </Button>
      </Group>
      <Text size="xs" c="dimmed">
        {t("The first token is in the file admin.token in the node's data directory.")}
      </Text>
    </Stack>
  );
}
