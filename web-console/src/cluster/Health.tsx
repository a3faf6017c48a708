// Shows the cluster's health, as a short status in the header and as a list of problems with next steps.

import { Alert, Anchor, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import { CircleCheck, TriangleAlert } from 'lucide-react';
import { clusterQuery, isForbidden } from '../api';
import { t } from '../lib/text';
import { ALERT_COLOURS, Status } from '../ui/Status';
import { clusterProblems, type HealthProblem } from './problems';

export function HealthLink() {
  const { data, error } = useQuery(clusterQuery);
  if (isForbidden(error) || !(data || error)) return null;
  const [worst, ...others] = data && !error ? clusterProblems(data) : [{ tone: 'neutral', title: t('Health unknown') } as const];
  return (
    <Link to="/" className="health">
      <Status tone={worst?.tone ?? 'good'}>
        {worst?.title ?? t('Cluster healthy')}
        {others.length > 0 && ` +${others.length}`}
      </Status>
    </Link>
  );
}

export function Healthy() {
  return (
    <Alert color="green" role="status" py="xs" icon={<CircleCheck />}>
      {t('The cluster is healthy. All partitions accept writes.')}
    </Alert>
  );
}

export function Problems({ problems }: { problems: HealthProblem[] }) {
  return problems.map(({ tone, title, reason, next, link }, index) => (
    <Alert key={index} color={ALERT_COLOURS[tone]} icon={<TriangleAlert />} title={title} py="sm">
      <Text size="sm">{reason}</Text>
      <Text size="sm" mt={4}>
        <b>{t('Next step:')}</b> {next}{' '}
        {link && (
          <Anchor inherit c="inherit" underline="always" renderRoot={(props) => <Link {...props} {...link.to} />}>
            {link.label}
          </Anchor>
        )}
      </Text>
    </Alert>
  ));
}
