// Suggests topic names that match a partial name.

import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { call, listTopics, listTopicStats, ONCE } from '../api';

/** At most `limit` names: first the exact one, then those that begin with `text`, then those that contain it. */
export function useTopicNames(text: string, limit = 6) {
  return useQuery({
    ...ONCE,
    queryKey: ['topic-names', text, limit],
    placeholderData: keepPreviousData,
    queryFn: async ({ signal }) => {
      const containing = call(listTopicStats({ query: { contains: text, limit }, signal }));
      const pages = await Promise.all([text ? call(listTopics({ query: { prefix: text, limit }, signal })) : containing, containing]);
      return [...new Set(pages.flatMap((page) => page.items.map((it) => it.name)))].slice(0, limit);
    },
  });
}
