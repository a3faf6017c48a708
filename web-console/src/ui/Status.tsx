// A status label. The text always states the status, so nothing is conveyed by colour alone.

import type { ReactNode } from 'react';

export type Tone = 'good' | 'warning' | 'bad' | 'neutral';

/** The colours of the kit's alerts. */
export const ALERT_COLOURS = { good: 'green', warning: 'yellow', bad: 'red', neutral: 'gray' };

export function Status({ tone, title, children }: { tone: Tone; title?: string; children: ReactNode }) {
  return (
    <span className="status" data-tone={tone} title={title}>
      {children}
    </span>
  );
}
